import { expect, test } from 'vitest';
import { TurnBatch } from '../../lib/backends/redis/turn-batch.js';
import { newJob, newPrefix, openRedis } from '../support/redis-queue.js';
import { openRecordedRedis } from '../support/redis-recording.js';
import { isTested } from '../support/servers.js';
import { whileTimersStand } from '../support/standing-timers.js';

function recording(fail?: (queue: string) => Error | undefined) {
  const steps: [string, readonly number[]][] = [];
  const batch = new TurnBatch<number, string>({
    maxWeight: 10,
    weightOf: (entry) => entry,
    mayBeTaken: (entry) => entry < 5,
    async run(queue, entries) {
      steps.push([queue, entries]);
      const error = fail?.(queue);
      if (error !== undefined) throw error;
      return entries.map((entry) => `${queue} ${entry}`);
    },
  });
  return { batch, steps };
}

test('what comes in one turn is one step for each queue, and everybody gets his own outcomes', async () => {
  const { batch, steps } = recording();
  const outcomes = await Promise.all([
    batch.add('mail', [1, 2]),
    batch.add('news', [1]),
    Promise.resolve().then(() => batch.add('mail', [3])),
  ]);
  expect(steps).toEqual([
    ['mail', [1, 2, 3]],
    ['news', [1]],
  ]);
  expect(outcomes).toEqual([['mail 1', 'mail 2'], ['news 1'], ['mail 3']]);
});

test('a step takes no more than its weight, but what came together stays together', async () => {
  const { batch, steps } = recording();
  await Promise.all([
    batch.add('mail', [6]),
    batch.add('mail', [5]),
    batch.add('mail', [9, 9]),
    batch.add('mail', [1]),
  ]);
  expect(steps.map(([, entries]) => entries)).toEqual([[6], [5], [9, 9], [1]]);
});

test('an error of a step reaches all that were in it, and nobody else', async () => {
  const { batch } = recording((queue) => (queue === 'mail' ? new Error('no') : undefined));
  const outcomes = await Promise.allSettled([
    batch.add('mail', [1]),
    batch.add('mail', [2]),
    batch.add('news', [1]),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled']);
});

test('what may be taken waits while another step is under way, and goes with the next', async () => {
  const { batch, steps } = recording();
  await whileTimersStand(async () => {
    const release = batch.hold('mail');
    const held = batch.add('mail', [1, 2]);
    const other = batch.add('news', [1]);
    expect(await other).toEqual(['news 1']);
    expect(steps).toEqual([['news', [1]]]);

    const taken = batch.take('mail');
    expect(taken?.entries).toEqual([1, 2]);
    taken?.answer(['taken', 'taken']);
    expect(await held).toEqual(['taken', 'taken']);
    release();
  });
});

test('what was held goes alone where no other step follows', async () => {
  const { batch, steps } = recording();
  await whileTimersStand(async () => {
    const release = batch.hold('mail');
    const held = batch.add('mail', [1]);
    await batch.add('news', [1]);
    release();
    expect(await held).toEqual(['mail 1']);
    expect(steps).toHaveLength(2);
  });
});

test('a step that takes long holds nothing back', async () => {
  const { batch } = recording();
  batch.hold('mail');
  expect(await batch.add('mail', [1])).toEqual(['mail 1']);
});

test('what may not be taken is not held, nor what came with it', async () => {
  const { batch, steps } = recording();
  batch.hold('mail');
  await Promise.all([batch.add('mail', [1]), batch.add('mail', [6])]);
  expect(steps).toEqual([['mail', [1, 6]]]);
});

test.runIf(isTested('redis'))('a hundred pushes, and a hundred acks, cost one round trip', async () => {
  const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
  await backend.store([newJob()]);
  const pushes = recordScripts();
  await Promise.all(Array.from({ length: 100 }, () => backend.store([newJob()])));
  expect(pushes()).toHaveLength(1);
  const items = await backend.reserve(['mail'], 101);
  const acks = recordScripts();
  await Promise.all(
    items.map(({ receipt }) => backend.settle([{ operation: 'ack', receipt, followUps: [] }])),
  );
  expect(items).toHaveLength(101);
  expect(acks()).toHaveLength(1);
  expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 0 });
});

test.runIf(isTested('redis'))('a reserve comes after what was settled before it, unanswered', async () => {
  const backend = await openRedis({ prefix: newPrefix().prefix });
  await backend.store([newJob(), newJob()]);
  const release = async () => {
    const [item] = await backend.reserve(['mail'], 1);
    const changes = { changes: {}, delaySeconds: 0 };
    return { item, settling: backend.settle([{ operation: 'release', receipt: item?.receipt, ...changes }]) };
  };
  // A server that does not know the script yet is told it behind the reserve.
  await (
    await release()
  ).settling;
  const { item: first, settling } = await release();
  const again = await backend.reserve(['mail'], 1);
  expect(await settling).toEqual([{ status: 'applied' }]);
  expect(again.map(({ body }) => body)).toEqual([first?.body]);
});
