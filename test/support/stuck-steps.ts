import { Steps } from '../../lib/features/steps/index.js';
import type { Site } from '../features/steps/support.js';
import { LabelledJob } from './worker/worker-fixture.js';

/** Ends a job whose undo fails. A retry of the undo succeeds. */
export async function owingJob(site: Site, end: 'failed' | 'cancelled', step = 'charge') {
  let isFixed = false;
  const undo = () => (isFixed ? site.ran.push('refund') : Promise.reject(new Error('No refund for s3cret')));
  site.code = async (steps) => {
    await steps.run(step, site.note('charge'), { undo });
    if (end === 'failed') throw new Error('Sold out');
    await steps.waitFor('approval');
  };
  const job = await site.push();
  await site.drain();
  if (end === 'cancelled') await job.cancel();
  await site.drain();
  isFixed = true;
  return job;
}

/** Leaves a parked job as a rejected push does. */
export async function rejectWakeUp(site: Site, id: string, rejection: string): Promise<void> {
  const waits = { until: Date.now() + 60_000, signals: [], children: [], steps: [], rejection };
  await site.main.connection.feature(Steps).parking.records.update(id, (run) => run && { ...run, waits });
}

/** Returns the ids of a failed job in the queue "children", and of the parent that it has failed. */
export async function failedFamily(site: Site): Promise<{ parent: string; child: string }> {
  site.code = (steps) => steps.job('child', new LabelledJob('child'), { queue: 'children' });
  site.plain = () => Promise.reject(new Error('Down.'));
  const parent = await site.push();
  await site.drain();
  const { childId } = (await parent.steps()).steps[0];
  await site.work('children').then(() => site.drain());
  return { parent: parent.id, child: childId };
}
