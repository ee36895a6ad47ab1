import assert from 'node:assert/strict';
import { QueuedJob, StaleJobHandleException } from '../../../lib/contract/index.js';
import type { ReserveResult } from '../../../lib/queue/index.js';
import { expectDelivery } from './expect-delivery.js';
import type { StepOf } from './step.js';
import { secondsOf } from './time.js';
import type { World } from './world.js';

const NEVER = new AbortController().signal;

/** Takes what there is, at most the limit: neither more nor less than that, in an order that the contract allows. */
export async function reserve(world: World, step: StepOf<'reserve'>): Promise<void> {
  const { model, capabilities } = world;
  const queues = step.queues.map((index) => world.queue(index));
  const ready = queues.filter((queue) => !model.paused.has(queue)).flatMap((queue) => model.ready(queue));
  const expected = Math.min(step.limit, ready.length);
  const results = await take(world, step, queues, expected);
  for (const result of results) {
    assert.ok(result instanceof QueuedJob, `expected a job, came ${result.constructor.name}`);
    model.deliver(expectDelivery(model, result, queues, capabilities), result, step.by);
  }
  assert.equal(results.length, expected, 'how many jobs came');
  if (capabilities.fencedSettlement) await learnReclaimed(world, queues);
}

/** Where a poll may find less than there is, or a job may show late, a longer wait finds it. */
async function take(
  world: World,
  { limit, by }: StepOf<'reserve'>,
  queues: readonly string[],
  expected: number,
): Promise<ReserveResult[]> {
  const { connection } = world.by(by);
  const { keepsOrder, exactCounts } = world.capabilities;
  if ((keepsOrder && exactCounts) || expected === 0) return connection.reserve(queues, limit);
  const results: ReserveResult[] = [];
  while (results.length < expected) {
    const look = { limit: limit - results.length, timeoutMs: world.waitMs, signal: NEVER };
    const { items: found } = await connection.receiver.poll(queues, look);
    if (found.length === 0) break;
    results.push(...found);
  }
  return results;
}

/**
 * A sweep may put a lost job back that it then does not hand out, or leave it where it is; the contract allows both. The
 * holder asks for a longer lease, and learns which it was.
 */
async function learnReclaimed(world: World, queues: readonly string[]): Promise<void> {
  const { model } = world;
  const lost = queues.flatMap((queue) => model.in('held', queue)).filter(({ dueAt }) => dueAt <= model.now);
  for (const job of lost) {
    if (job.delivery === null) continue;
    const { settler } = world.by(job.heldBy).connection;
    try {
      await settler.extend(job.delivery, { seconds: secondsOf(job.leaseUnits) });
      model.extend(job, job.leaseUnits);
    } catch (error) {
      if (!(error instanceof StaleJobHandleException)) throw error;
      model.reclaim(job);
    }
  }
}
