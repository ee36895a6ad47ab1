// @module-tag no-server
import { expect, it } from 'vitest';
import { fireTimers } from '../../../lib/testing/running/timers.js';
import { type ScheduleFixture, timedSite } from './support.js';

const wakesAt = async ({ connection }: ScheduleFixture) => (await fireTimers(connection)).nextDueAt;

it('gives the worker that last fired a declared schedule a head start', async () => {
  const site = await timedSite('2026-01-01T00:00:30Z');
  const start = await site.create('code', { name: 'tick', cron: '* * * * *' });
  const workers = [start(), start()];
  for (const worker of workers) await worker.fire();
  for (const minute of [1, 2]) {
    site.set(`2026-01-01T00:0${minute}:00Z`);
    const dueAt = Date.parse(`2026-01-01T00:0${minute + 1}:00Z`);
    expect([await wakesAt(workers[0]), await wakesAt(workers[1])]).toEqual([dueAt, dueAt + 500]);
    workers.reverse();
  }
});
