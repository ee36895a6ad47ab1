// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ClearableQueue, type ClearOptions } from '../../../lib/api/index.js';
import {
  ConnectionFailed,
  InvalidQueueArgumentException,
  type JobBody,
  OutcomeUnknown,
} from '../../../lib/contract/index.js';
import { DeferJobException } from '../../../lib/index.js';
import { fireTimers } from '../../../lib/testing/running/timers.js';
import { firedBy, type Interceptor } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { collecting, iso, job, SOURCES, timedSite } from './support.js';

const START = '2026-06-01T00:00Z';
const DAY = 86_400;
const name = 'report';
const timeZone = 'America/New_York';

const refusing =
  (error: Error): Interceptor =>
  async (method, call, [jobs]) =>
    method === 'store' ? (jobs as unknown[]).map(() => ({ status: 'refused', error })) : call();

describe.each(SOURCES)('a schedule from %s', (source) => {
  it.each([
    ['once', ['2026-06-01T03:00Z']],
    ['all', ['2026-06-01T03:00Z']],
    ['skip', []],
  ] as const)('that is down from 02:59 to 03:05 follows missed: %s', async (missed, expected) => {
    const site = await timedSite('2026-06-01T02:59Z');
    const start = await site.create(source, { name, cron: '0 3 * * *', missed });
    site.set('2026-06-01T03:05Z');
    const fixture = start();
    await fixture.fire();
    const seen: unknown[] = [];
    fixture.handler = ({ schedule, scheduledAt }) => seen.push([schedule, scheduledAt]);
    await fixture.work();
    expect(seen).toEqual(expected.map((time) => [name, new Date(time)]));
    site.set('2026-06-02T03:00:01Z');
    expect(await fixture.fire()).toEqual(iso('2026-06-02T03:00Z'));
  });

  it('catches up with the latest due time by default, and does not drift', async () => {
    const site = await timedSite(START);
    const fixture = (await site.create(source, { name, everySeconds: 60 }))();
    site.advance(5 * 60 + 17);
    expect(await fixture.fire()).toEqual(iso('2026-06-01T00:05Z'));
    expect((await fireTimers(fixture.connection)).nextDueAt).toBeLessThanOrEqual(
      Date.parse('2026-06-01T00:06Z'),
    );
    site.advance(42);
    expect(await fixture.fire()).toEqual([]);
    expect((await fireTimers(fixture.connection)).nextDueAt).toBe(Date.parse('2026-06-01T00:06Z'));
    site.advance(1);
    expect(await fixture.fire()).toEqual(iso('2026-06-01T00:06Z'));
  });

  it("catches up on the latest 1,000 due times with missed: 'all', in order", async () => {
    const site = await timedSite(START);
    const fixture = (await site.create(source, { name, everySeconds: 1, missed: 'all' }))();
    site.advance(DAY);
    const end = Date.parse(START) + DAY * 1_000;
    expect((await fixture.fire()).map(Date.parse)).toEqual(
      Array.from({ length: 1_000 }, (_, index) => end - (999 - index) * 1_000),
    );
    expect(fixture.reported('schedule.skipped')).toHaveLength(1);
  });

  it('fires a fixed time once when the clocks go back, even after a restart in the repeated hour', async () => {
    const site = await timedSite('2026-11-01T04:00Z');
    const start = await site.create(source, { name, cron: '30 1 * * *', timeZone });
    const fired: string[] = [];
    for (const time of ['05:29', '05:30', '06:10', '06:30', '07:30', '23:59']) {
      site.set(`2026-11-01T${time}Z`);
      fired.push(...(await start().fire()));
    }
    expect(fired).toEqual(iso('2026-11-01T05:30Z'));
  });

  it('does not fire a fixed time in the repeated hour if it was created in that hour', async () => {
    const site = await timedSite('2026-11-01T06:10Z');
    const fixture = (await site.create(source, { name, cron: '30 1 * * *', timeZone }))();
    expect((await fixture.schedules.get(name))?.nextRunAt).toEqual(new Date('2026-11-02T06:30Z'));
  });

  it('fires every minute 1,500 times on the day when the clocks go back', { tags: ['release'] }, async () => {
    const site = await timedSite('2026-11-01T03:59Z');
    const fixture = (await site.create(source, { name, cron: '* * * * *', timeZone, missed: 'skip' }))();
    const fired = new Set<string>();
    for (let minute = 0; minute < 25 * 60; minute += 1) {
      site.advance(60);
      for (const time of await fixture.fire()) fired.add(time);
    }
    expect([fired.size, await fixture.queue.size()]).toEqual([1_500, 1_500]);
  });

  it('fires a skipped time once, after the gap', async () => {
    const site = await timedSite('2026-03-08T05:00Z');
    const start = await site.create(source, { name, cron: '30 2 * * *', timeZone });
    const fired: string[][] = [];
    for (const time of ['06:30', '07:10', '07:30', '23:59']) {
      site.set(`2026-03-08T${time}Z`);
      fired.push(await start().fire());
    }
    expect(fired).toEqual([[], [], iso('2026-03-08T07:30Z'), []]);
  });

  it("skips due times with overlap: 'skip' until the previous job has finished", async () => {
    const site = await timedSite(START);
    const fixture = (await site.create(source, { name, everySeconds: 10, overlap: 'skip' }))();
    const tick = async () => (site.advance(10), (await fixture.fire()).length);
    const counts = [await tick(), await tick()];
    fixture.handler = async () => counts.push(await tick());
    await fixture.work();
    fixture.handler = () => Promise.reject(new Error('The job failed.'));
    counts.push(await tick());
    await fixture.work();
    await fixture.schedules.runNow(name);
    counts.push(await tick());
    await fixture.work();
    expect([...counts, await tick()]).toEqual([1, 0, 0, 1, 0, 1]);
  });

  it("goes on with overlap: 'skip' after its queue was cleared", async () => {
    const site = await timedSite(START);
    const fixture = (await site.create(source, { name, everySeconds: 10, overlap: 'skip' }))();
    for (let round = 0; round < 2; round += 1) {
      site.advance(10);
      expect(await fixture.fire()).toHaveLength(1);
      await new ClearableQueue(fixture.queue).clear('default');
    }
  });

  it.each([true, false])('keeps its job through a clear that spares it (browse: %s)', async (browse) => {
    const site = await timedSite(START);
    Object.assign(site.servers.jobs, { capabilities: { ...site.servers.jobs.capabilities, browse } });
    const fixture = (await site.create(source, { name, everySeconds: 10, overlap: 'skip' }))();
    const stateAfter = async (options: ClearOptions) => {
      const { lastJobId } = (await fixture.schedules.get(name))!;
      await new ClearableQueue(fixture.queue).clear('default', options);
      return (await fixture.queue.job(lastJobId!).status())?.state;
    };
    site.advance(10);
    await fixture.fire();
    expect(await stateAfter({ state: 'delayed' })).toBe('waiting');
    if (browse) expect(await stateAfter({ olderThanSeconds: 36_500 * DAY })).toBe('waiting');
    expect(await stateAfter({ state: 'ready' })).toBe('cancelled');

    site.advance(10);
    await fixture.fire();
    fixture.handler = () => Promise.reject(new DeferJobException(600));
    await fixture.work();
    expect(await stateAfter({ state: 'ready' })).toBe('waiting');
    expect(await stateAfter({ state: 'delayed' })).toBe('cancelled');
  });

  it('drops the due times of a pause, and runs now without moving the next time', async () => {
    const site = await timedSite(START);
    const start = await site.create(source, { name, everySeconds: 60, missed: 'all' });
    const [fixture, { schedules }] = [start(), start()];
    await fixture.fire();
    expect(await schedules.pause(name)).toBe(true);
    site.advance(150);
    expect(await fixture.fire()).toEqual([]);
    const id = await schedules.runNow(name);
    expect(await schedules.get(name)).toMatchObject({ paused: true, nextRunAt: null, lastJobId: id });
    expect(await fixture.queue.job(id as string).status()).toMatchObject({ state: 'waiting' });
    await schedules.resume(name);
    site.advance(30);
    expect(await fixture.fire()).toEqual(iso('2026-06-01T00:03Z'));
  });

  it('goes on after the backend rejected a job for good', async () => {
    const site = await timedSite(START);
    const start = await site.create(source, { name, everySeconds: 60, overlap: 'skip' });
    site.advance(60);
    const rejected = start(refusing(new InvalidQueueArgumentException('The message is too large.')));
    await rejected.fire();
    expect(rejected.reported('schedule.failed')).toHaveLength(1);
    expect((await rejected.schedules.get(name))?.error).toBe('The message is too large.');
    site.advance(60);
    expect(await start().fire()).toEqual(iso('2026-06-01T00:02Z'));
    expect((await rejected.schedules.get(name))?.error).toBeNull();
  });

  it('keeps the status of a job whose repeated push meets its own unique key', async () => {
    const site = await timedSite(START);
    const start = await site.create(source, { name, everySeconds: 60, uniqueKey: 'k' });
    const unanswered = start(async (method, call) => {
      const outcomes = await call();
      return method === 'store' ? [{ status: 'unknown', error: new OutcomeUnknown('No answer.') }] : outcomes;
    });
    site.advance(60);
    await unanswered.fire();
    site.advance(5);
    const fixture = start();
    const fired = await fixture.fire();
    const id = (await fixture.schedules.get(name))?.lastJobId as string;
    expect(await fixture.queue.job(id).status()).toMatchObject({ state: 'waiting' });
    expect([fired, await fixture.queue.size()]).toEqual([iso('2026-06-01T00:01Z'), 1]);
  });

  it('repeats a push with the same id while the server is down, but not forever', async () => {
    const site = await timedSite(START);
    const start = await site.create(source, { name, cron: '0 1 * * *' });
    const sent: JobBody[] = [];
    const refuse = refusing(new ConnectionFailed('The server is down.'));
    const down = start((method, call, args) =>
      collecting(sent)(method, () => refuse(method, call, args), args),
    );
    const fireAfter = (seconds: number, fixture = down) => (site.advance(seconds), fixture.fire());
    await fireAfter(3_600);
    await fireAfter(3_600);
    expect(await fireAfter(5, start(collecting(sent)))).toEqual(iso('2026-06-01T01:00Z'));
    expect(sent.map(({ id }) => id)).toEqual(Array(3).fill(sent[0]?.id));
    await fireAfter(DAY);
    await fireAfter(DAY);
    expect(await fireAfter(5, start())).toEqual(iso('2026-06-03T01:00Z'));
  });
});

describe('schedules from code', () => {
  it('are fired only by processes that declare them, and expire when none does', async () => {
    const site = await timedSite(START);
    await site.create('code', { name, everySeconds: 60 });
    const other = site.process();
    site.advance(29 * DAY);
    expect(await other.fire()).toEqual([]);
    expect(await other.schedules.get(name)).toMatchObject({ source: 'code', lastSeenAt: new Date(START) });
    site.advance(DAY);
    expect((await other.schedules.list()).schedules).toEqual([]);
  });

  it('are fired by the next worker of a process after one stopped during its poll', async () => {
    const site = await timedSite(START);
    const fixture = (await site.create('code', { name, everySeconds: 10 }))();
    site.advance(10);
    await fixture.connection.timers.poll(() => undefined, AbortSignal.abort());
    expect(await fixture.fire()).toEqual(iso('2026-06-01T00:00:10Z'));
  });

  it('do not expire while they are declared, even if they are paused', async () => {
    const site = await timedSite(START);
    const fixture = (await site.create('code', { name, cron: '@yearly' }))();
    await fixture.schedules.pause(name);
    for (let step = 0; step < 3; step += 1) await (site.advance(20 * DAY), fixture.fire());
    expect(await site.process().schedules.get(name)).toMatchObject({ paused: true });
  });

  it('survive a rolling deploy, in which old and new code each fire what they declare', async () => {
    const site = await timedSite(START);
    const kept = { name: 'kept', cron: '*/3 * * * *' };
    const old = site.process([kept, { name: 'old', cron: '4 * * * *' }, { name, cron: '2,6 * * * *' }]);
    const fresh = site.process([kept, { name: 'new', cron: '5 * * * *' }, { name, cron: '3,6 * * * *' }]);
    for (let minute = 0; minute <= 6; minute += 1, site.advance(60))
      await Promise.all([old.fire(), fresh.fire()]);
    const fired = [old, fresh].flatMap((fixture) => fixture.reported('schedule.fired'));
    expect(fired.map((each) => `${each.schedule} ${each.scheduledAt?.[15]}`).sort()).toEqual([
      'kept 3',
      'kept 6',
      'new 5',
      'old 4',
      'report 2',
      'report 3',
      'report 6',
    ]);
    expect(await old.queue.size()).toBe(7);
  });

  it('do not catch up on a changed timing, nor after a rollback', async () => {
    const site = await timedSite(START);
    const deploy = (cron: string) => site.process([{ name, cron, missed: 'all' }]).fire();
    await deploy('0 3 * * *');
    site.set('2026-06-01T02:30Z');
    expect(await deploy('0 2 * * *')).toEqual([]);
    site.set('2026-06-01T03:30Z');
    expect(await deploy('0 3 * * *')).toEqual([]);
    expect(await site.process().schedules.get(name)).toMatchObject({ cron: '0 3 * * *' });
  });

  it('create each job for its due time, and go on after the function threw', async () => {
    const site = await timedSite(START);
    const create = (time: Date) => {
      // It is also called once with the real time, to learn the job's class.
      if (time.toISOString() === '2026-06-01T00:02:00.000Z') throw new Error('No report today.');
      return new LabelledJob(String(time.getUTCMinutes()));
    };
    const fixture = site.process([{ name, everySeconds: 60, missed: 'all', job: create }]);
    await fixture.fire();
    site.advance(180);
    await fixture.fire();
    await fixture.work();
    expect(fixture.begun).toEqual(['1', '3']);
    expect(fixture.reported('schedule.failed')).toMatchObject([{ scheduledAt: '2026-06-01T00:02:00.000Z' }]);
  });

  it('can be run now from a process that does not declare them', async () => {
    const site = await timedSite(START);
    const worker = (await site.create('code', { name, cron: '@yearly' }))();
    await worker.fire();
    const id = await site.process().schedules.runNow(name);
    expect(await firedBy(worker.connection)).toEqual([id]);
    expect(await firedBy(worker.connection)).toEqual([]);
  });

  it('replace a run-time schedule of the same name, and cannot be replaced by one', async () => {
    const site = await timedSite(START);
    const other = (await site.create('runtime', { name, everySeconds: 10 }))();
    const fixture = (await site.create('code', { name, everySeconds: 60 }))();
    site.advance(60);
    expect([await other.fire(), await fixture.fire()]).toEqual([[], iso('2026-06-01T00:01Z')]);
    const invalid = { code: 'INVALID_QUEUE_ARGUMENT' };
    await expect(other.schedules.upsert(name, { everySeconds: 5, job })).rejects.toMatchObject(invalid);
    await expect(fixture.schedules.remove(name)).rejects.toMatchObject(invalid);
    expect(await other.schedules.remove(name)).toBe(true);
  });
});

describe('run-time schedules', () => {
  it('keep their due time when only the job changes, and start anew when the timing changes', async () => {
    const site = await timedSite(START);
    const fixture = (await site.create('runtime', { name, everySeconds: 60 }))();
    site.advance(70);
    await fixture.schedules.upsert(name, { everySeconds: 60, job: new LabelledJob('changed') });
    expect(await fixture.fire()).toEqual(iso('2026-06-01T00:01Z'));
    await fixture.work();
    expect(fixture.begun).toEqual(['changed']);
    site.advance(110);
    const changed = await fixture.schedules.upsert(name, { cron: '*/2 * * * *', job });
    expect([changed.nextRunAt, await fixture.fire()]).toEqual([new Date('2026-06-01T00:04Z'), []]);
  });

  it('catch up with large jobs within the size limit of a record', async () => {
    const site = await timedSite(START);
    const sizes: number[] = [];
    const fixture = site.process([], (method, call, [writes]) => {
      if (method === 'state.write') for (const { put } of writes as any[]) sizes.push(put?.value.length ?? 0);
      return call();
    });
    const options = { everySeconds: 1, missed: 'all' } as const;
    await fixture.schedules.upsert(name, { ...options, job: new LabelledJob('"'.repeat(125_000)) });
    site.advance(7);
    expect(await fixture.fire()).toHaveLength(7);
    expect(Math.max(...sizes)).toBeLessThan(1_024 * 1_024);
    await expect(
      fixture.schedules.upsert(name, { ...options, job: new LabelledJob('x'.repeat(300_000)) }),
    ).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
  });

  it('cost an idle poll one request, however many exist', async () => {
    const site = await timedSite(START);
    const { schedules } = site.process();
    await Promise.all(
      Array.from({ length: 500 }, (_, n) => schedules.upsert(`s${n}`, { everySeconds: 60, job })),
    );
    const calls: string[] = [];
    const fixture = site.process([], (method, call) => (calls.push(method), call()));
    await fixture.fire();
    calls.length = 0;
    await fixture.fire();
    expect(calls).toEqual(['state.claimDue']);
    site.advance(60);
    expect(await fixture.fire()).toHaveLength(500);
  });
});
