// @module-tag no-server
import { Injectable, Logger, Module, type Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Queue, QueueSchedules } from '../../../lib/api/index.js';
import {
  getQueueToken,
  Handle,
  InjectQueue,
  Job,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  type QueueModuleOptions,
  type ScheduleDeclaration,
  sync,
} from '../../../lib/index.js';
import { start } from '../../module/support/run.js';
import { firedBy } from '../../support/feature-fixture.js';

const deliveries: JobDelivery[] = [];

@Job()
class Report {
  @Handle()
  handle(delivery: JobDelivery): void {
    deliveries.push(delivery);
  }
}

@Job({ connection: 'ledger' })
class Book {
  handle(): void {}
}

const name = 'report';
const daily = { name, cron: '0 3 * * *', job: () => new Report() };
const stored = () => memory({ stateStore: true });

async function boot(
  providers: Provider[],
  options: QueueModuleOptions = { connections: { default: stored() } },
) {
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot(options)],
    providers,
  }).compile();
  await app.init();
  onTestFinished(() => app.close());
  return app;
}

it('a worker fires a declared schedule, watches its queue and applies its push options', async () => {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: stored() } })],
    providers: [
      ...provideJobs(Report),
      ...provideSchedules({
        ...daily,
        cron: '* * * * * *',
        queue: 'slow',
        maxAttempts: 4,
        metadata: { a: 'b' },
      }),
    ],
  })
  class AppModule {}
  expect(await start(AppModule, ['--max-jobs=1']).ended).toBe(0);
  const [delivery] = deliveries.splice(0);
  expect(delivery).toMatchObject({ schedule: name, queue: 'slow', maxAttempts: 4, metadata: { a: 'b' } });
  expect(delivery?.scheduledAt?.getMilliseconds()).toBe(0);
});

it.each([
  [{ cron: '61 * * * *' }, 'cron'],
  [{ cron: '0 3 * *' }, 'cron'],
  [{ cron: '' }, 'cron'],
  [{ cron: '@often' }, '@daily'],
  [{ cron: '@every 5m' }, 'everySeconds'],
  [{ cron: 'CRON_TZ=Asia/Tokyo 0 3 * * *' }, 'timeZone'],
  [{ cron: '0 0 31 2 *' }, 'cron'],
  [{ timeZone: 'Europe/Berlim' }, 'timeZone'],
  [{ timezone: 'Europe/Berlin' }, 'timeZone'],
  [{ everySeconds: 60 }, 'everySeconds'],
  [{ cron: undefined }, 'everySeconds'],
  [{ cron: undefined, everySeconds: 0 }, 'everySeconds'],
  [{ startAt: 'tomorrow' }, 'startAt'],
  [{ maxRuns: -1 }, 'maxRuns'],
  [{ cron: undefined, everySeconds: 60, timeZone: 'UTC' }, 'timeZone'],
  [{ missed: 'some' }, 'missed'],
  [{ overlap: true }, 'overlap'],
  [{ delaySeconds: 5 }, 'delaySeconds'],
  [{ name: 'bericht-ü' }, 'name'],
  [{ timeZone: 'BST' }, 'UTC+6'],
  [{ cron: '*/90 * * * *' }, 'everySeconds'],
  [{ cron: '*/45 * * * *' }, '0, 45'],
  [{ cron: '0 0 0-23/36 * * *' }, 'everySeconds'],
  [{ cron: '0 12 * * ? *' }, 'AWS'],
  [{ cron: '0 12 ? * MON *' }, 'AWS'],
  [{ cron: '0 3 15 * 0-6' }, '"0 3 15 * *"'],
  [{ cron: '0 0 */30 * *' }, '1, 31'],
  [{ cron: 'H(0-29)/90 * * * *' }, 'everySeconds'],
])('%o is rejected at boot and by upsert()', async (change, option) => {
  const declaration = { ...daily, ...change } as ScheduleDeclaration;
  const message = expect.stringContaining(option);
  await expect(async () => boot(provideSchedules(declaration))).rejects.toMatchObject({
    code: 'QUEUE_CONFIGURATION',
    message,
  });
  const schedules = await (await boot([])).resolve(QueueSchedules);
  const { name: key, ...options } = declaration;
  await expect(schedules.upsert(key, { ...options, job: new Report() })).rejects.toMatchObject({
    code: 'INVALID_QUEUE_ARGUMENT',
    message,
  });
  expect((await schedules.list()).schedules).toEqual([]);
});

it.each([
  [{ timeZone: 'est' }, 'UTC-5'],
  [{ timeZone: 'Etc/GMT+2' }, 'UTC-2'],
  [{ cron: '*/15 0-23/5 * */3 *', timeZone: 'CET' }, null],
  [{ cron: '*/7 * * * *' }, '56'],
  [{ cron: '0 0 */2 * *' }, '31'],
  [{ cron: '0-45/45 0 12 * * ?' }, null],
  [{ cron: '*/60 * * * *', timeZone: 'Europe/London' }, null],
])('%o is accepted at boot and by upsert(), with one warning of %s', async (change, meaning) => {
  const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  const expected = meaning === null ? [] : [expect.stringContaining(meaning)];
  const warnings = () => warn.mock.calls.splice(0).map(([message]) => message);
  await boot([...provideJobs(Report), ...provideSchedules({ ...daily, ...change })]);
  expect(warnings()).toEqual(expected);
  const schedules = await (await boot([])).resolve(QueueSchedules);
  for (const key of ['a', 'b'])
    await schedules.upsert(key, { cron: daily.cron, ...change, job: new Report() });
  expect(warnings()).toEqual(expected);
});

it.each([
  ['@DAILY', '@daily'],
  [' @daily\n', '@daily'],
  ['@midnight', '@daily'],
  ['0 3 * * MON, WED ', '0 3 * * MON,WED'],
  ['0 3 * * Monday - friday', '0 3 * * Mon-fri'],
  ['0 3 * * SAT-SUN', '0 3 * * 6,0'],
  ['0 3 * * 7-2', '0 3 * * 0,1,2'],
  ['0 22-2/2 * * 0,7', '0 22,0,2 * * 0'],
  ['0 3 L,1,1 * 1-3,2', '0 3 1,L * 1,2,3'],
  ['0 3 * * 0-7', '0 3 * * 0-7'],
  ['0 0 22-2 * NOV-FEB FRI-MON', '0 0 22,23,0,1,2 * 11,12,1,2 5,6,0,1'],
  // A changed pattern would restart a stored schedule.
  ['0  3 * * SUN-SUN ', '0  3 * * SUN-SUN '],
  ['0 3 * * 6-7', '0 3 * * 6-7'],
])('%j is stored as %j, which workers of every version can read', async (cron, standard) => {
  const schedules = await (await boot(provideSchedules({ ...daily, cron }))).resolve(QueueSchedules);
  const expected = { cron: standard, error: null, nextRunAt: expect.any(Date) };
  expect(await schedules.get(name)).toMatchObject(expected);
  expect(await schedules.upsert('other', { cron, job: new Report() })).toMatchObject(expected);
});

it.each([
  ['a job instead of a function', [{ ...daily, job: new Report() }], 'QUEUE_CONFIGURATION'],
  ['a function that returns no job', [{ ...daily, job: () => ({}) }], 'INVALID_QUEUE_ARGUMENT'],
  ['an unknown connection', [{ ...daily, connection: 'other' }], 'QUEUE_CONFIGURATION'],
  ['a repeated name', [daily, daily], 'QUEUE_CONFIGURATION'],
])('boot fails for %s', async (_, declarations, code) => {
  await expect(async () => boot(provideSchedules(...(declarations as never[])))).rejects.toMatchObject({
    code,
  });
});

it('boot names the missing state store, except on a backend without workers', async () => {
  const connections = { default: memory() };
  const missing = { code: 'QUEUE_CONFIGURATION', message: expect.stringContaining('stateStore') };
  await expect(boot(provideSchedules(daily), { connections })).rejects.toMatchObject(missing);
  const user = { provide: 'user', inject: [QueueSchedules], useFactory: () => null };
  await expect(boot([user], { connections })).rejects.toMatchObject(missing);
  await expect(boot(provideSchedules(daily), { connections: { default: sync() } })).resolves.toBeDefined();
});

it('connections that share a store keep their schedules apart', async () => {
  @Injectable()
  class Ledger {
    constructor(@InjectQueue('ledger', QueueSchedules) readonly schedules: QueueSchedules) {}
  }
  let now = Date.parse('2026-06-01T00:00Z');
  const clock = { now: () => now };
  const app = await boot([Ledger, ...provideSchedules(daily, { ...daily, job: () => new Book() })], {
    connections: { default: memory({ stateStore: true, clock }), ledger: memory({ stateStore: 'default' }) },
  });
  const [own, ledger] = [await app.resolve(QueueSchedules), app.get(Ledger).schedules];
  const nextRunAt = new Date('2026-06-01T03:00Z');
  expect((await own.list()).schedules).toMatchObject([{ job: 'Report', source: 'code', nextRunAt }]);
  expect((await ledger.list()).schedules).toMatchObject([{ job: 'Book' }]);
  await expect(own.upsert('book', { everySeconds: 1, job: new Book() })).rejects.toMatchObject({
    code: 'INVALID_QUEUE_ARGUMENT',
  });
  now = nextRunAt.getTime();
  const queues = [app.get(Queue), app.get<Queue>(getQueueToken('ledger'))];
  const ids = await Promise.all(queues.map(({ connection }) => firedBy(connection)));
  expect(new Set(ids.flat()).size).toBe(2);
});

it('upsert() captures metadata, and unknown names are not errors', async () => {
  const captureMetadata = () => ({ tenant: 'acme' });
  const app = await boot([], { connections: { default: stored() }, captureMetadata });
  const schedules = await app.resolve(QueueSchedules);
  const calls = [schedules.get(name), schedules.runNow(name), schedules.pause(name), schedules.resume(name)];
  expect(await Promise.all(calls)).toEqual([null, null, false, false]);
  await schedules.upsert(name, { everySeconds: 60, uniqueKey: 'one', job: new Report() });
  const ids = [await schedules.runNow(name), await schedules.runNow(name)];
  expect(ids).toEqual([expect.any(String), null]);
  expect(await app.get(Queue).connection.reserve(['default'], 5)).toMatchObject([
    { id: ids[0], metadata: { tenant: 'acme' } },
  ]);
});
