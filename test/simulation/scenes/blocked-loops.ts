import { type StepPlan, words } from '../plan.js';
import type { Scene } from './scene.js';

/** The event loop of the only worker is blocked for longer than a lease, while jobs of all kinds run or wait in that worker. */
export function blockedLoops(scene: Scene) {
  Object.assign(scene.settings, {
    leaseSeconds: 4,
    workers: 1,
    ...scene.pick([{}, { prefetch: 5 }, { hasChunks: true }, { crashAllowance: 0 }]),
    concurrency: scene.pick([3, 20, 20]),
  });
  const jobs = scene.some(4, 10, (index) => {
    const kind = scene.pick(words('plain plain tracked keyed steps chunk'));
    const code = { ms: scene.pick([1, 30, 400, 1_500, 3_000]), does: scene.maybe(0.3, ['throw']) };
    const steps: StepPlan[] = [
      { name: 'run1', type: 'run', ...code },
      { name: 'run2', type: 'run' },
    ];
    const fields = { steps: { class: 'steps', steps }, chunk: { class: 'chunk', ...code } }[kind] ?? code;
    return scene.job(fields, {
      maxAttempts: code.does ? 2 : 1,
      track: kind === 'tracked' || undefined,
      uniqueKey: kind === 'keyed' ? `key${index}` : undefined,
    });
  });
  for (const job of jobs) scene.add('push', { ...scene.within(600), jobs: [job] });
  // A freeze can hit a reserve before it leaves the process. That reserve then reclaims the worker's own jobs.
  for (const job of scene.sample(jobs, scene.integer(1, 3))) {
    const aim = scene.chance(0.7) ? { onlyReserves: true } : { skip: scene.integer(0, 2) };
    const faults = [{ type: 'freeze', ms: scene.pick([4_500, 9_000]), ...aim }];
    scene.add('fault', {
      when: { job: job.name, moment: scene.pick(words('delivery start start end')) },
      faults,
    });
  }
}
