// @module-tag no-server
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { Waits } from '../../../lib/backends/redis/waits.js';

const QUEUES = ['mail'];
const POLL_MS = 1_000;

/** Fifty waiting workers. The last is first in line. */
function fleet() {
  const workers = Array.from({ length: 50 }, () => new Waits('channel', POLL_MS));
  const publish = (message: string) => workers.forEach((worker) => worker.receive(message));
  /** Does what a reserve script does. */
  function announce(worker: Waits, slots: 'idle' | 'full', waitMs: number): void {
    publish(`${worker.beforeReserve(QUEUES).split(' ')[2]}\n${slots}\n${waitMs}`);
    worker.afterReserve(QUEUES, String(waitMs), slots === 'full');
  }
  for (const worker of workers) {
    worker.subscribed(0);
    announce(worker, 'idle', -1);
  }
  const woken: number[] = [];
  for (const [index, worker] of workers.entries())
    void worker.wait(QUEUES, Infinity, new AbortController().signal).then(() => woken.push(index));
  const wokenWithin = (ms: number) => vi.advanceTimersByTimeAsync(ms).then(() => woken.splice(0));
  return { workers, first: workers[49], publish, announce, wokenWithin };
}

describe('the idle workers of a Redis queue', () => {
  beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }));
  afterEach(() => void vi.useRealTimers());

  it('leave a job that becomes due to the first in line, and postpone their idle polls', async () => {
    const { first, announce, wokenWithin } = fleet();
    announce(first, 'idle', 500);
    expect(await wokenWithin(499)).toEqual([]);
    expect(await wokenWithin(1)).toEqual([49]);
    announce(first, 'idle', -1);
    expect(await wokenWithin(POLL_MS)).toEqual([]);
    expect(await wokenWithin(250)).toHaveLength(49);
  });

  it('lose no time if the first is full', async () => {
    const { first, publish, announce, wokenWithin } = fleet();
    publish('mail');
    expect(await wokenWithin(0)).toEqual([49]);
    announce(first, 'full', 10);
    expect(await wokenWithin(10)).toEqual([48]);
  });

  it('take over one after the other from workers that are gone', async () => {
    const { publish, wokenWithin } = fleet();
    publish('mail');
    expect(await wokenWithin(20)).toEqual([49, 48]);
    expect(await wokenWithin(250)).toHaveLength(48);
  });

  it('all wake for a backlog that lasts', async () => {
    const { first, announce, wokenWithin } = fleet();
    const woken: number[] = [];
    for (let count = 0; count < 25; count += 1) {
      announce(first, 'idle', 0);
      woken.push(...(await wokenWithin(10)));
    }
    expect(woken).toHaveLength(50);
  });

  it('react at once to a push of their own process', async () => {
    const { workers, wokenWithin } = fleet();
    workers[3].notify('mail');
    expect(await wokenWithin(0)).toEqual([3]);
  });

  it('ignore the announcements of another database', async () => {
    const { first, announce, wokenWithin } = fleet();
    const stranger = new Waits('channel', POLL_MS);
    stranger.subscribed(1);
    announce(first, 'idle', 10);
    announce(stranger, 'idle', -1);
    expect(await wokenWithin(10)).toEqual([49]);
  });
});
