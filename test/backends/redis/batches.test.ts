import { expect, test } from 'vitest';
import { newJob, newPrefix, openRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { isTested } from '../../support/servers.js';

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

test.runIf(isTested('redis'))(
  'a reserve is sent after an earlier release that has no outcome yet',
  async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    await backend.store([newJob(), newJob()]);
    const release = async () => {
      const [item] = await backend.reserve(['mail'], 1);
      const changes = { changes: {}, delaySeconds: 0 };
      return {
        item,
        settling: backend.settle([{ operation: 'release', receipt: item?.receipt, ...changes }]),
      };
    };
    // The first round loads the script. Otherwise its source would be sent after the reserve.
    await (
      await release()
    ).settling;
    const { item: first, settling } = await release();
    const again = await backend.reserve(['mail'], 1);
    expect(await settling).toEqual([{ status: 'applied' }]);
    expect(again.map(({ body }) => body)).toEqual([first?.body]);
  },
);
