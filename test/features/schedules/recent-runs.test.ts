// @module-tag no-server
import { expect, it } from 'vitest';
import {
  ConnectionFailed,
  type StateWrite,
  UnserializableJobException,
} from '../../../lib/contract/index.js';
import type { Interceptor } from '../../support/feature-fixture.js';
import { job, type ScheduleFixture, SOURCES, timedSite } from './support.js';

const START = '2026-06-01T00:00Z';
const DAY = 86_400;
const name = 'report';

const runsIn = async ({ admin }: ScheduleFixture) => (await admin.schedules.get(name))?.recentRuns ?? [];

function fail(): never {
  throw new Error('no s3cret');
}

/** A daily schedule that has fired once. */
async function fired(source: (typeof SOURCES)[number] = 'runtime', intercept?: Interceptor, options = {}) {
  const site = await timedSite(START);
  const fixture = (await site.create(source, { name, everySeconds: DAY, ...options }))(intercept);
  const nextDay = () => (site.advance(DAY), fixture.fire());
  await nextDay();
  return { site, fixture, nextDay };
}

it.each(SOURCES)('a schedule from %s keeps ten outcomes after their statuses are gone', async (source) => {
  const { site, fixture, nextDay } = await fired(source);
  for (let day = 1; day <= 12; day += 1) {
    fixture.handler = day === 11 ? fail : () => undefined;
    await fixture.work();
    await nextDay();
  }
  site.advance(7 * DAY);
  const runs = await runsIn(fixture);
  expect(runs.map(({ scheduledAt }) => scheduledAt.getUTCDate())).toEqual([
    14, 13, 12, 11, 10, 9, 8, 7, 6, 5,
  ]);
  expect(runs.slice(0, 3)).toMatchObject([
    { state: 'waiting', finishedAt: null },
    { state: 'succeeded', finishedAt: expect.any(Date), error: null },
    { state: 'failed', error: { name: 'Error', message: 'no [redacted]' } },
  ]);
  expect(await fixture.queue.job(runs[2]?.id ?? '').status()).toBeNull();
});

it("follows an operator's retry and cancellation", async () => {
  const { site, fixture } = await fired();
  fixture.handler = fail;
  await fixture.work();
  const [failed] = (await fixture.admin.failed.list()).jobs;
  expect(JSON.parse(failed.body).schedule.name).toBe(name);
  await fixture.admin.failed.retry(failed.id);
  expect(await runsIn(fixture)).toMatchObject([{ state: 'waiting' }]);
  fixture.handler = () => undefined;
  await fixture.work();
  site.advance(1);
  await fixture.queue.job((await fixture.schedules.runNow(name)) ?? '').cancel();
  site.advance(40 * DAY);
  expect(await runsIn(fixture)).toMatchObject([{ state: 'cancelled' }, { state: 'succeeded', error: null }]);
});

it('reads the status if no worker recorded the run, and says unknown once that is gone', async () => {
  const { site, fixture } = await fired('runtime', (method, call, [writes]) =>
    method === 'state.write' && (writes as StateWrite[]).some(({ kind }) => kind.startsWith('runs:'))
      ? Promise.reject(new ConnectionFailed('down'))
      : call(),
  );
  await fixture.scheduler.update(name, (state) => state && { ...state, firings: undefined });
  await fixture.work();
  expect(await runsIn(fixture)).toMatchObject([{ state: 'succeeded' }]);
  site.advance(7 * DAY);
  expect(await runsIn(fixture)).toMatchObject([{ state: 'unknown', finishedAt: null }]);
});

it('shows a job that was rejected as failed', async () => {
  const error = new UnserializableJobException('too large');
  const { site, fixture } = await fired('runtime', async (method, call) =>
    method === 'store' ? [{ status: 'refused', error }] : call(),
  );
  site.advance(7 * DAY);
  expect(await runsIn(fixture)).toMatchObject([{ state: 'failed', error: { name: error.name } }]);
});

it('shows a job that could not be created as failed', async () => {
  const site = await timedSite(START);
  let create = () => job;
  const fixture = site.process([{ name, everySeconds: DAY, job: () => create() }]);
  await fixture.fire();
  create = fail;
  site.advance(DAY);
  await fixture.fire();
  expect(await runsIn(fixture)).toMatchObject([{ state: 'failed' }]);
});

it('leaves out the firings that were duplicates', async () => {
  const { fixture, nextDay } = await fired('runtime', undefined, { uniqueKey: 'one' });
  const before = await runsIn(fixture);
  for (let day = 0; day < 12; day += 1) await nextDay();
  expect(await runsIn(fixture)).toEqual(before);
});

it('deletes the outcomes with the schedule, also that of a job that ends later', async () => {
  const { fixture, nextDay } = await fired();
  await fixture.work();
  await nextDay();
  await fixture.schedules.remove(name);
  await fixture.work();
  await fixture.schedules.upsert(name, { everySeconds: DAY, job });
  await nextDay();
  expect(await runsIn(fixture)).toMatchObject([{ state: 'waiting' }]);
});
