import { DELAY_SECONDS, type JobBody, parseArgument } from '../../contract/index.js';
import { jobIn } from '../../queue/index.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { announceRemoval, removeTree } from '../flows/remove-tree.js';
import { ownedByScheduler } from '../names/errors.js';
import { isNextJob } from '../schedulers/stored-scheduler.js';
import { type JobEntry, findJob } from './find-jobs.js';
import { shortRemovalOf } from './remove-by-status.js';
import { removeJob } from './remove-jobs.js';

/** Returns false if the job is active. */
export async function removeById(
  binding: QueueBinding,
  id: string | undefined,
  withChildren = true,
): Promise<boolean> {
  const short = id ? await shortRemovalOf(binding, String(id)) : undefined;
  if (short && (await removeJob(binding, short.entry, short.remove))) {
    announceRemoval({ binding, entry: short.entry }, false);
    return true;
  }
  // The job may move between the lookup and the removal.
  for (let tries = 0; tries < 2; tries += 1) {
    const entry = await findJob(binding, id);
    if (entry === null) return true;
    if (await isNextJob(binding, entry)) throw ownedByScheduler(id);
    if (await removeTree(binding, entry, withChildren)) return true;
  }
  return false;
}

export async function delayJob(
  binding: QueueBinding,
  { id, nativeId, isTracked }: JobEntry,
  delay: number,
): Promise<boolean> {
  const change = {
    delaySeconds: parseArgument('changeDelay(): delay', DELAY_SECONDS, Math.max(delay, 0) / 1_000),
  };
  const order = binding.events.nextOrder();
  const isMoved = await (isTracked
    ? binding.client.queue.job(nativeId).reschedule(change)
    : binding.browser?.rescheduleJob?.(binding.queue, nativeId, change));
  if (!isMoved) return false;
  if (delay > 0) binding.events.publish('delayed', id, { delay: Date.now() + delay }, order);
  else binding.events.publish('waiting', id, { prev: 'delayed' }, order);
  if (delay > 0) await binding.annotate(nativeId, () => ({ delay }));
  return true;
}

/** A worker reads no notes for the first delivery of a job without a delay, unless its label asks for that. */
export async function markNotes(
  { browser, queue }: QueueBinding,
  { nativeId, state, label }: JobEntry,
): Promise<void> {
  if ((state !== 'waiting' && state !== 'prioritized') || label.hasNotes || label.opts.delay) return;
  const stored = await browser?.findJob(queue, nativeId);
  if (stored?.state !== 'ready' || jobIn(stored)?.header.serial !== 0) return;
  const body = JSON.parse(Buffer.from(stored.body).toString()) as JobBody;
  const metadata = { ...body.metadata, bullmq: JSON.stringify({ ...label, hasNotes: true }) };
  await browser?.rescheduleJob?.(queue, nativeId, {
    delaySeconds: 0,
    body: JSON.stringify({ ...body, metadata }),
  });
}
