import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { GroupingBackend } from '../../../lib/contract/index.js';
import type { QueueBackend, QueueLimits, RateLimit } from '../../../lib/index.js';
import { newJob } from '../../support/backends/jobs.js';
import { describeOnEachStore } from './stores.js';

const DAILY = { max: 2, perSeconds: 86_400, burst: 2 };
const FASTER = { max: 1, perSeconds: 100, burst: 1 };

const starts = async (backend: QueueBackend, limit = 10): Promise<number> =>
  (await backend.reserve(['mail', 'other'], limit)).length;
const limitsSeenBy = async (backend: QueueBackend): Promise<QueueLimits | null> =>
  (await (backend as GroupingBackend).limitStatus('mail', 0)).limits;
const fill = (backend: QueueBackend, count: number, groups = 1) =>
  backend.store(
    Array.from({ length: count }, (_, n) => ({ ...newJob({ queue: 'mail' }), group: `g${n % groups}` })),
  );

describeOnEachStore('a change of the limits', (open, name) => {
  // The limits of a memory backend never change.
  const isServer = name !== 'memory';

  test.runIf(isServer)('applies to older workers too, until the newer ones are gone', async () => {
    const { backend: older, second, advance } = await open({ mail: { concurrency: 5 } });
    await fill(older, 10);
    expect(await starts(older, 1)).toBe(1);
    const newer = (await second({ mail: { concurrency: 2 } })) as GroupingBackend;
    expect(await starts(newer)).toBe(1);
    for (let round = 0; round < 10; round += 1) {
      expect([await starts(older), await limitsSeenBy(older)]).toEqual([0, { concurrency: 2 }]);
      await advance(2);
      // A worker without a free slot does not reserve.
      await newer.renewLimits?.('mail');
    }
    expect(await starts(older)).toBe(0);
    await advance(10);
    expect([await starts(older), await limitsSeenBy(newer)]).toEqual([3, { concurrency: 5 }]);
  });

  test.runIf(isServer)(
    'holds next to a worker without limits, which removes them once it is alone',
    async () => {
      const { backend: limited, second, advance } = await open({ mail: { perGroup: { rate: DAILY } } });
      const unlimited = await second({});
      await fill(limited, 6);
      expect((await unlimited.reserve(['mail'], 1)).length + (await starts(limited))).toBe(3);
      await starts(unlimited);
      expect([await starts(limited), await limitsSeenBy(unlimited)]).toMatchObject([
        0,
        { perGroup: { rate: DAILY } },
      ]);
      await advance(10);
      expect([await starts(unlimited), await limitsSeenBy(unlimited)]).toEqual([3, null]);
    },
  );

  test.runIf(isServer).each([
    ['queue', (rate?: RateLimit): QueueLimits => ({ rate })],
    ['group', (rate?: RateLimit): QueueLimits => ({ perGroup: { rate } })],
  ])('lets a raised or removed rate of a %s apply, whatever was used before', async (_, limitsWith) => {
    const { backend: older, second, advance } = await open({ mail: limitsWith(DAILY) });
    await fill(older, 9);
    expect(await starts(older)).toBe(2);
    const newer = await second({ mail: limitsWith(FASTER) });
    expect(await starts(newer)).toBe(0);
    await advance(101);
    expect([await starts(older), await starts(newer)]).toEqual([1, 0]);
    await advance(2);
    const largerBurst = await second({ mail: limitsWith({ ...FASTER, burst: 3 }) });
    expect(await starts(largerBurst)).toBe(2);
    expect(await starts(await second({ mail: limitsWith() }))).toBe(4);
  });

  test.runIf(isServer)('lets a raised rate reach thousands of groups, and one that was empty', async () => {
    const {
      backend: older,
      second,
      advance,
    } = await open({ mail: { perGroup: { rate: { ...DAILY, burst: 1 } } } });
    const drain = async (backend: QueueBackend): Promise<number> => {
      let count = 0;
      for (let poll = 0; poll < 5; poll += 1) count += await starts(backend, 1_000);
      return count;
    };
    await fill(older, 4_199, 2_100);
    expect(await drain(older)).toBe(2_100);
    const newer = await second({ mail: { perGroup: { rate: FASTER } } });
    await newer.store([{ ...newJob({ queue: 'mail' }), group: 'g2099' }]);
    expect(await drain(newer)).toBe(0);
    await advance(101);
    expect(await drain(newer)).toBe(2_100);
  });

  test.runIf(isServer)('refunds no start that was granted under the earlier limits', async () => {
    const { backend, second } = await open({ mail: { rate: { ...FASTER, burst: 2 } } });
    await fill(backend, 5);
    const [dropped] = await backend.reserve(['mail'], 1);
    const newer = await second({ mail: { rate: DAILY } });
    // The server's clock counts milliseconds, and must pass the time of the start.
    await sleep(5);
    expect(await starts(newer)).toBe(1);
    (backend as GroupingBackend).refundStart?.(dropped?.receipt);
    expect(await starts(backend)).toBe(0);
  });
});
