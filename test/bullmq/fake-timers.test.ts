import { once } from 'node:events';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { SharedInterval } from '../../lib/bullmq/connection/shared-interval.js';
import { DEADLINE_MS } from '../support/eventually.js';
import { isTested } from '../support/servers.js';
import { HOUR, useSite } from './support/program.js';

describe.runIf(isTested('redis'))("an application's test with fake timers", () => {
  const { run } = useSite('redis');

  test('jumps a day ahead in a processor, while a request is in flight', async () => {
    vi.useFakeTimers({
      toFake: ['Date', 'setTimeout', 'clearTimeout'],
      shouldAdvanceTime: true,
      shouldClearNativeTimers: true,
    });
    onTestFinished(() => void vi.useRealTimers());
    const seen = await run(async (p) => {
      await p.queue.add('a', {});
      // Each timer of the worker reads this clock.
      const reads = vi.spyOn(performance, 'now');
      const jump = async () => {
        const counting = p.queue.getActiveCount();
        await nextIteration();
        vi.advanceTimersByTime(24 * HOUR);
        p.see(await counting, reads.mock.calls.length < 1_000);
      };
      await once(p.worker(jump, {}, ''), 'completed').finally(() => reads.mockRestore());
    });
    expect(seen).toEqual([[1, true]]);
  });
});

test(
  'fake timers that were discarded do not stop the polls of a later object',
  { tags: ['no-server'] },
  async () => {
    const [interval, connection] = [new SharedInterval(1), {}];
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(interval.join(connection, () => undefined));
    vi.useRealTimers();
    const poll = vi.fn();
    onTestFinished(interval.join(connection, poll));
    await vi.waitFor(() => expect(poll).toHaveBeenCalled(), DEADLINE_MS);
  },
);
