import { canPause } from '../contract/index.js';
import { firstJobs } from './find-jobs.js';
import type { QueueBase } from './queue-base.js';
import type { QueueBinding } from './queue-binding.js';
import { deleteRest, drain, inParts, removeJob, removeParentsOf } from './remove-jobs.js';
import { listSchedulers, removeScheduler } from './schedulers.js';

export async function obliterate(owner: QueueBase, binding: QueueBinding, force: boolean): Promise<void> {
  const { client, queue, connection } = binding;
  const pauses = canPause(connection.backend);
  if (pauses) await client.admin.pause(queue).then(() => owner.emit('paused'));
  const active = await firstJobs(binding, 'active', Infinity, true);
  if (active.length > 0 && !force) throw new Error('Cannot obliterate queue with active jobs');
  await inParts(await listSchedulers(owner, binding), ({ key }) => removeScheduler(binding, key));
  // A parent in another queue must not wait for a failed child that is gone.
  const failed = await firstJobs(binding, 'failed', Infinity, false, ({ label }) => Boolean(label.flow));
  await removeParentsOf(binding, [...active, ...failed]);
  await inParts(failed, (entry) => removeJob(binding, entry));
  await inParts(active, ({ nativeId }) => client.queue.job(nativeId).cancel());
  await drain(binding, true);
  await deleteRest(binding);
  if ((await client.admin.limits(queue)).override) await client.admin.resetLimits(queue);
  if (pauses) await client.admin.resume(queue);
}
