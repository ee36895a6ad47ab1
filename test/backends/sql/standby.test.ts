// @module-tag no-server
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Standby } from '../../../lib/backends/sql/standby.js';

/** Twenty workers on one channel. `woken` lists the workers that were notified, in order. */
function channelOfWorkers() {
  const woken: number[] = [];
  const workers = Array.from({ length: 20 }, (_, index) => new Standby(() => woken.push(index)));
  const publish = (message: string): void => workers.forEach((worker) => worker.receive(message));
  const announce = (index: number): void => publish(String(workers[index]?.announcementOf(['mail'])));
  publish('mail');
  expect(woken.splice(0)).toHaveLength(20);
  announce(7);
  return { woken, workers, publish, announce };
}

describe('workers on standby', () => {
  beforeEach(() => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
  });

  it('leave each job to the last announcer, which is woken at once', () => {
    const { woken, publish, announce } = channelOfWorkers();
    for (let job = 0; job < 3; job += 1) {
      publish('mail');
      expect(woken.splice(0)).toEqual([7]);
      announce(7);
      vi.runAllTimers();
    }
    expect(woken).toEqual([]);
  });

  it('are all woken within 100 ms if no announcement follows, however many notifications do', () => {
    const { woken, publish } = channelOfWorkers();
    for (let ms = 0; ms < 100; ms += 1) {
      publish('mail');
      vi.advanceTimersByTime(1);
    }
    expect(new Set(woken).size).toBe(20);
  });

  it('learn to wait for a late announcement, until they find a job or some time has passed', () => {
    const { woken, workers, publish, announce } = channelOfWorkers();
    const wokenBySlowJob = () => {
      publish('mail');
      vi.advanceTimersByTime(150);
      announce(7);
      return woken.splice(0);
    };
    const polls = Array.from({ length: 20 }, wokenBySlowJob).flat();
    expect(polls.length).toBeLessThanOrEqual(20 + 3 * 19);

    workers[3].foundWork();
    expect(wokenBySlowJob()).toContain(3);
    vi.advanceTimersByTime(5_000);
    expect(wokenBySlowJob()).toHaveLength(20);
  });

  it('follow the worker that takes over', () => {
    const { woken, publish, announce } = channelOfWorkers();
    publish('mail');
    announce(3);
    vi.runAllTimers();
    publish('mail');
    expect(woken).toEqual([7, 3]);
  });

  it('react at once to another queue, and announce only queues that were notified', () => {
    const { woken, workers, publish } = channelOfWorkers();
    expect(workers[7]?.announcementOf(['mail'])).toBeNull();
    publish('other');
    expect(woken).toHaveLength(20);
  });
});
