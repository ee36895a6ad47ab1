import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { JobBody } from '../../../lib/contract/index.js';
import { eventually, waitFor } from '../../support/eventually.js';
import type { Interceptor } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { collecting, type Declared, job, ScheduleFixture, SOURCES } from './support.js';

const MINUTE_MS = 60_000;

/** Makes a process see the store's clock as it was `ms` ago. What it stores is then due, as after downtime. */
function earlierBy(ms: number): Interceptor {
  const shift = (result: any) =>
    typeof result?.now === 'number' ? { ...result, now: result.now - ms } : result;
  return async (_, call) => {
    const result = await call();
    return Array.isArray(result) ? result.map(shift) : shift(result);
  };
}

describeOnEachSite('schedules', (servers) => {
  const fixtures: ScheduleFixture[] = [];
  let queue: string;

  function process(declared: readonly Declared[] = [], intercept?: Interceptor): ScheduleFixture {
    const all = declared.map((each) => ({ ...each, queue }));
    fixtures.push(new ScheduleFixture(servers, all, intercept));
    return fixtures.at(-1) as ScheduleFixture;
  }

  /** Stores a schedule as if `minutes` ago, and returns what a process must declare to fire it. */
  async function createAgo(
    minutes: number,
    source: string,
    schedule: Omit<Declared, 'job'>,
  ): Promise<Declared[]> {
    const { name, ...options } = schedule;
    const declared = source === 'code' ? [schedule] : [];
    const { schedules } = process(declared, earlierBy(minutes * MINUTE_MS));
    await (source === 'code' ? schedules.get(name) : schedules.upsert(name, { ...options, queue, job }));
    return declared;
  }

  beforeEach(() => void (queue = `q${randomBytes(6).toString('hex')}`));
  afterEach(async () => {
    const { schedules } = process();
    await Promise.all(fixtures.splice(0).map((fixture) => fixture.stop()));
    for (const { name } of (await schedules.list()).schedules) await schedules.remove(name);
  });

  it.each(SOURCES)('from %s push one job for each due time when eight processes race', async (source) => {
    const declared = await createAgo(55, source, {
      name: `race ${source}`,
      everySeconds: 600,
      missed: 'all',
    });
    const sent: JobBody[] = [];
    await Promise.all(Array.from({ length: 8 }, () => process(declared, collecting(sent)).fire()));
    const times = [...new Map(sent.map(({ id, schedule }) => [id, schedule?.at ?? 0])).values()];
    expect(times.map((time) => (time - (times[0] ?? 0)) / MINUTE_MS)).toEqual([0, 10, 20, 30, 40]);
  });

  it.each(SOURCES)('from %s run once after downtime, with the nominal time', async (source) => {
    const due = new Date((Math.floor(Date.now() / MINUTE_MS) - 5) * MINUTE_MS);
    const cron = `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
    const worker = process(await createAgo(10, source, { name: source, cron }));
    worker.handler = ({ scheduledAt }) => scheduledAt?.toISOString();
    worker.start({ queues: [queue] });
    const other = process();
    await eventually('the firing', () => worker.logged('schedule.fired').length > 0);
    const schedule = await other.schedules.get(source);
    expect(schedule).toMatchObject({ source, lastRunAt: due, nextRunAt: new Date(+due + 1_440 * MINUTE_MS) });
    expect(await other.queue.job(schedule?.lastJobId as string).result()).toBe(due.toISOString());
    expect(worker.begun).toHaveLength(1);
  });

  it("skip a due time with overlap: 'skip' while a job is waiting", async () => {
    await createAgo(15, 'runtime', { name: 'slow', everySeconds: 600, overlap: 'skip' });
    const fixture = process();
    await fixture.schedules.runNow('slow');
    expect([await fixture.fire(), fixture.reported('schedule.skipped').length]).toEqual([[], 1]);
  });

  it('use only the new timing after a name was removed and added again', async () => {
    await createAgo(5, 'runtime', { name: 'digest', everySeconds: 1, missed: 'all' });
    const fixture = process();
    expect([await fixture.schedules.remove('digest'), await fixture.schedules.remove('digest')]).toEqual([
      true,
      false,
    ]);
    await createAgo(61, 'runtime', { name: 'digest', everySeconds: 3_600, missed: 'all' });
    expect(await fixture.fire()).toHaveLength(1);
  });

  it('go on beside corrupt ones, which are listed and can be replaced', async () => {
    const fixture = process();
    const { client, kind } = fixture.scheduler.records;
    const damages: Record<string, (value: string) => string> = {
      'bad-json': (value) => value.slice(0, -9),
      'bad-pattern': (value) => value.replace('* * * * *', 'often'),
      'bad-shape': () => '{"v":1,"plans":"s3cret"}',
      'bad-zone': (value) => value.replace('UTC', 'Mars/Olympus'),
    };
    for (const [name, damage] of Object.entries(damages)) {
      await createAgo(5, 'runtime', { name, cron: '* * * * *' });
      const rest = { due: { at: 1 }, listed: { group: 'all', position: 0 } };
      await client.update(kind, name, ({ record }) => ({ value: damage(record?.value ?? ''), ...rest }));
    }
    await createAgo(15, 'runtime', { name: 'good', everySeconds: 600 });
    await waitFor('the good schedule', async () => (await fixture.fire()).length === 1);
    expect(new Set(fixture.reported('schedule.failed').map(({ schedule }) => schedule))).toEqual(
      new Set(Object.keys(damages)),
    );
    const { schedules } = await fixture.schedules.list();
    expect(schedules.map(({ error }) => error !== null)).toEqual([true, true, true, true, false]);
    expect(JSON.stringify(schedules)).not.toContain('s3cret');
    for (const name of Object.keys(damages))
      expect(await fixture.schedules.upsert(name, { cron: '@yearly', job })).toMatchObject({ error: null });
  });

  it('are listed in pages and paused from a process that declares none of them', async () => {
    const old = await createAgo(15, 'code', { name: 'b old', everySeconds: 600 });
    const fresh = await createAgo(15, 'code', { name: 'c new', everySeconds: 600 });
    await createAgo(15, 'runtime', { name: 'a:tenant', everySeconds: 600 });
    const { schedules } = process();
    const listed: unknown[] = [];
    for (let cursor: string | null | undefined; cursor !== null;) {
      const page = await schedules.list({ limit: 2, ...(cursor && { cursor }) });
      listed.push(...page.schedules.map(({ name, source, nextRunAt }) => [name, source, nextRunAt]));
      cursor = page.cursor;
    }
    const date = expect.any(Date);
    expect(listed).toEqual([
      ['a:tenant', 'runtime', date],
      ['b old', 'code', date],
      ['c new', 'code', date],
    ]);
    await Promise.all([schedules.pause('a:tenant'), schedules.pause('b old')]);
    expect([(await process(old).fire()).length, (await process(fresh).fire()).length]).toEqual([0, 1]);
  });
});
