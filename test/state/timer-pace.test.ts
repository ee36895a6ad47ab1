// @module-tag no-server
import * as v from 'valibot';
import { expect, it } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { Records, timerPrefix } from '../../lib/state/index.js';
import { openSite } from '../support/site.js';
import { passInSteps, useVirtualTime } from '../support/time.js';

useVirtualTime();

const prefix = timerPrefix('test');

async function openTimers() {
  const site = await openSite();
  const { connection } = site.main;
  const records = new Records<number>(() => connection.state('A timer'), {
    kind: connection.timers.kind,
    prefix,
    schema: v.number(),
    storage: (at) => ({ due: { at } }),
  });
  return { site, records };
}

/** Returns the polls for each timer, and the longest delay of a timer. */
async function fire({ timers = 40, apartMs = 50, workers = 1, pollMs = 0 }) {
  const { site, records } = await openTimers();
  const firstAt = Date.now() + 100;
  const times = Array.from({ length: timers }, (_, index) => firstAt + index * apartMs);
  await Promise.all(times.map((at, index) => records.update(`${index}`, () => at)));
  const delays: number[] = [];
  let polls = 0;
  for (let count = 0; count < workers; count += 1) {
    const fixture = site.process(async (name, call) => {
      if (name !== 'state.claimDue') return call();
      polls += 1;
      if (pollMs > 0) await sleep(pollMs);
      return call();
    });
    fixture.connection.timers.on(
      prefix,
      records,
      async (id, { now }) => void delays.push(now - times[Number(id)]),
    );
    fixture.start();
  }
  while (delays.length < timers) await passInSteps(0.1);
  return { polls: polls / timers, delayMs: Math.max(...delays) };
}

it('fires timers on time, without a poll of every worker for each', async () => {
  const { polls, delayMs } = await fire({ workers: 10 });
  expect(polls).toBeLessThan(5);
  expect(delayMs).toBeLessThan(25);
});

it('lets timers share a slow poll, and delays them by half a second at most', async () => {
  const { polls, delayMs } = await fire({ pollMs: 80 });
  expect(polls).toBeLessThan(0.25);
  expect(delayMs).toBeLessThanOrEqual(500);
});

it('does not pause in a backlog of due timers', async () => {
  expect((await fire({ timers: 300, apartMs: 0, pollMs: 50 })).delayMs).toBeLessThan(250);
});

it('keeps a single worker on time for a timer that was often postponed, as a debounce is', async () => {
  const { site, records } = await openTimers();
  const fired = new Promise<number>((resolve) =>
    site.main.connection.timers.on(prefix, records, async (_, { now }) => resolve(now)),
  );
  let dueAt = Date.now() + 800;
  await records.update('a', () => dueAt);
  site.main.start();
  for (const laterMs of [800, 800, 800, 800, 100]) {
    await passInSteps((dueAt - 200 - Date.now()) / 1_000);
    dueAt += laterMs;
    await records.update('a', () => dueAt);
  }
  expect((await fired) - dueAt).toBeLessThan(25);
});

it('does not pause beyond the next due time of a timer that repeats', async () => {
  const { site, records } = await openTimers();
  const fixture = site.process((name, call) => (name === 'state.claimDue' ? sleep(40).then(call) : call()));
  const firedAt: number[] = [];
  fixture.connection.timers.on(prefix, records, async (id, { now }) => {
    firedAt.push(now);
    await records.update(id, () => now + 100);
    return now + 100;
  });
  await records.update('often', () => Date.now());
  fixture.start();
  while (firedAt.length < 5) await passInSteps(0.1);
  expect(firedAt[4] - firedAt[0]).toBeLessThan(600);
});
