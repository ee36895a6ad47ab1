// @module-tag no-server
import { Test } from '@nestjs/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { bullBoardQueues } from '../../lib/bull-board.js';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../lib/health.js';
import {
  ClearableQueue,
  connectQueue,
  defineJob,
  Job,
  JobDelivery,
  JobHandler,
  KinetisQueueModule,
  memory,
  OnJobFailed,
  provideJobs,
  provideSchedules,
  Queue,
  QueueAdmin,
  QueueConsumer,
  QueueSchedules,
  QueueWorkers,
  runWorker,
  sync,
} from '../../lib/index.js';
import { openTelemetry } from '../../lib/opentelemetry.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { kinetisQueueSql, migrateSqlQueue, sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { advanceTime, drain, recordQueues, runJob } from '../../lib/testing.js';

const UNKNOWN = { zzz: 1 };
const ID = 'a'.repeat(32);
const FILE = { driver: 'sqlite', file: ':memory:' };

let inHandler = (_delivery) => undefined;

@Job({ inject: [JobDelivery], queue: 'mail', group: () => 'acme' })
class SendMail {
  handle(delivery) {
    return inHandler(delivery);
  }
}

@Job({ queue: 'payments' })
class Charge {
  handle() {
    throw new Error('declined');
  }
}

async function boot() {
  const connections = { default: memory({ stateStore: true, monitoring: true }) };
  const module = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections }), KinetisQueueHealthModule],
    providers: provideJobs(SendMail, Charge),
  }).compile();
  return module.init();
}

async function expectRejection(call, named = 'zzz') {
  await expect(async () => call()).rejects.toMatchObject({
    code: expect.any(String),
    message: expect.stringContaining(named),
  });
}

describe('a declaration or a backend', () => {
  it.each(
    Object.entries({
      memory: (more) => memory(more),
      'memory, history': (more) => memory({ history: more }),
      'memory, history of a queue': (more) => memory({ history: { queues: { mail: more } } }),
      'memory, failedJobs': (more) => memory({ failedJobs: more }),
      'memory, limits': (more) => memory({ limits: { mail: more } }),
      'memory, encryption': (more) => memory({ encryption: { keys: ['a'.repeat(43)], ...more } }),
      sync: (more) => sync(more),
      sql: (more) => sql({ connection: FILE, ...more }),
      'sql, a file': (more) => sql({ connection: { ...FILE, ...more } }),
      'sql, a server': (more) => sql({ connection: { driver: 'postgresql', host: '127.0.0.1', ...more } }),
      migrateSqlQueue: (more) => migrateSqlQueue(FILE, more),
      'migrateSqlQueue, the database': (more) => migrateSqlQueue({ ...FILE, ...more }),
      kinetisQueueSql: (more) => kinetisQueueSql('sqlite', more),
      redis: (more) => redis(more),
      'redis, cluster': (more) => redis({ cluster: { nodes: ['redis://127.0.0.1'], ...more } }),
      rabbitmq: (more) => rabbitmq(more),
      'rabbitmq, failedJobs': (more) => rabbitmq({ failedJobs: more }),
      sqs: (more) => sqs(more),
      forRoot: (more) => KinetisQueueModule.forRoot(more),
      forRootAsync: (more) => KinetisQueueModule.forRootAsync({ connections: ['default'], ...more }),
      connectQueue: (more) => connectQueue(memory(), more),
      Job: (more) => Job(more)(class Named {}),
      defineJob: (more) => defineJob('named', more),
      JobHandler: (more) => JobHandler(SendMail, more)({ run() {} }, 'run'),
      OnJobFailed: (more) => OnJobFailed(more)({ failed() {} }, 'failed'),
      provideSchedules: (more) =>
        provideSchedules({ name: 'daily', job: () => new Charge(), everySeconds: 60, ...more }),
      openTelemetry: (more) => openTelemetry(more),
      dashboard: (more) => QueueDashboardModule.registerAsync({ useFactory: () => ({}), ...more }),
      recordQueues: (more) => recordQueues(Test.createTestingModule({}), more),
    }),
  )('%s rejects an unknown option', (_, call) => expectRejection(() => call(UNKNOWN)));

  it('forRoot() rejects the options of forRootAsync(), which it would ignore', () =>
    expectRejection(() => KinetisQueueModule.forRoot({ useFactory: () => ({}) }), 'useFactory'));

  it('runWorker() exits with a usage error', async () => {
    expect(await runWorker(class {}, { concurrency: 5, argv: [], exit: () => undefined })).toBe(64);
  });
});

describe('a call', () => {
  let app, queue, schedules, admin, consumer, health, batch, reserved;
  beforeAll(async () => {
    app = await boot();
    queue = app.get(Queue);
    consumer = await app.resolve(QueueConsumer);
    admin = await app.resolve(QueueAdmin);
    schedules = await app.resolve(QueueSchedules);
    health = await app.resolve(QueueHealthIndicator);
    batch = await queue.batch([], { open: true });
    await queue.push(new Charge(), { queue: 'manual' });
    reserved = await consumer.pop(1, ['manual']);
  });
  afterAll(() => app.close());

  it.each(
    Object.entries({
      push: (more) => queue.push(new Charge(), more),
      pushMany: (more) => queue.pushMany([new Charge()], more),
      'an entry': (more) => queue.pushMany([{ job: new Charge(), ...more }]),
      chain: (more) => queue.chain([new Charge()], more),
      batch: (more) => queue.batch([new Charge()], more),
      'a chain in a batch': (more) => queue.batch([{ chain: [new Charge()], ...more }]),
      flow: (more) => queue.flow({ first: new Charge() }, more),
      'a job of a flow': (more) => queue.flow({ first: { job: new Charge(), ...more } }),
      find: (more) => queue.find('key', more),
      'job.result': (more) => queue.job(ID).result(more),
      'job.watch': (more) => queue.job(ID).watch(more).next(),
      'job.signal': (more) => queue.job(ID).signal('approve', null, more),
      'job.reschedule': (more) => queue.job(ID).reschedule({ delaySeconds: 1, ...more }),
      'batch.add': (more) => batch.add([new Charge()], more),
      'batch.wait': (more) => batch.wait(more),
      'batch.watch': (more) => batch.watch(more).next(),
      'batch.failed': (more) => batch.failed(more),
      'schedules.upsert': (more) => schedules.upsert('a', { job: new Charge(), everySeconds: 60, ...more }),
      'schedules.list': (more) => schedules.list(more),
      explain: (more) => admin.explain({ id: ID, ...more }),
      'schedules.get': (more) => schedules.get('a', more),
      searchAll: (more) => admin.searchAll({}, more).next(),
      search: (more) => admin.search(more),
      findings: (more) => admin.findings(more),
      diagnose: (more) => admin.diagnose(more),
      cancel: (more) => admin.cancel(ID, more),
      reschedule: (more) => admin.reschedule(ID, { delaySeconds: 1 }, more),
      metrics: (more) => admin.metrics('mail', more),
      events: (more) => admin.events({ queues: ['mail'], ...more }).next(),
      demand: (more) => admin.demand(more),
      limits: (more) => admin.limits('mail', more),
      setLimits: (more) => admin.setLimits('mail', more),
      clear: async (more) => (await app.resolve(ClearableQueue)).clear('mail', more),
      'failed.list': (more) => admin.failed.list(more),
      'failed.list, filter': (filter) => admin.failed.list({ filter }),
      'failed.find': (more) => admin.failed.find(ID, more),
      'failed.retry': (more) => admin.failed.retry(ID, more),
      'failed.retryAll': (more) => admin.failed.retryAll(more),
      'failed.forget': (more) => admin.failed.forget(ID, more),
      'failed.flush': (more) => admin.failed.flush(more),
      'failed.summary': (more) => admin.failed.summary(more),
      'failed.retryMatching': (more) => admin.failed.retryMatching(more),
      'failed.forgetMatching': (more) => admin.failed.forgetMatching({}, more),
      'browse.list': (more) => admin.browse.list({ queue: 'mail', ...more }),
      'history.list': (more) => admin.history.list({ queue: 'mail', ...more }),
      'history.clear': (more) => admin.history.clear({ queue: 'mail', ...more }),
      'batches.list': (more) => admin.batches.list(more),
      'batches.nodes': (more) => admin.batches.nodes(ID, more),
      'steps.waiting': (more) => admin.steps.waiting({ queue: 'mail', ...more }),
      'steps.owing': (more) => admin.steps.owing(more),
      pop: (more) => consumer.pop(0.001, ['empty'], more),
      release: (more) => consumer.release(reserved, more),
      defer: (more) => consumer.defer(reserved, more),
      extend: (more) => consumer.extend(reserved, { seconds: 1, ...more }),
      start: (more) => app.get(QueueWorkers).start(more),
      connectionCheck: (more) => health.connectionCheck('queue', more),
      serverCheck: (more) => health.serverCheck('queue', more),
      backlogCheck: (more) => health.backlogCheck('queue', { queue: 'mail', maxWaiting: 1, ...more }),
      outboxCheck: (more) => health.outboxCheck('queue', more),
      liveWorkersCheck: (more) => health.liveWorkersCheck('queue', more),
      bullBoardQueues: (more) => bullBoardQueues(admin, more),
      drain: (more) => drain(app, more),
      advanceTime: (more) => advanceTime(app, 1, more),
      runJob: (more) => runJob(app, new Charge(), more),
    }),
  )('%s rejects an unknown option', (_, call) => expectRejection(() => call(UNKNOWN)));

  it.each(['extend', 'pauseGroup', 'pauseQueue', 'complete'])(
    'delivery.%s rejects an unknown option',
    async (method) => {
      const known = method === 'complete' ? { transaction: {} } : { seconds: 1 };
      inHandler = (delivery) => delivery[method]({ ...known, ...UNKNOWN });
      const { error } = await runJob(app, new SendMail());
      expect(error).toMatchObject({
        code: 'INVALID_QUEUE_ARGUMENT',
        message: expect.stringContaining('zzz'),
      });
    },
  );
});

describe.each(['flush', 'retryAll'])('failed.%s()', (method) => {
  it.each([
    [{ name: 'SendMail' }],
    [{ queues: ['mail'] }],
    ['mail'],
    [['mail']],
    [new Map([['queue', 'mail']])],
  ])('changes nothing when given %o', async (options) => {
    const app = await boot();
    await app.get(Queue).push(new Charge());
    await drain(app);
    const admin = await app.resolve(QueueAdmin);
    await expect(admin.failed[method](options)).rejects.toMatchObject({
      code: 'INVALID_QUEUE_ARGUMENT',
    });
    expect(await app.get(Queue).counts('payments')).toMatchObject({ failed: 1, ready: 0 });
    await app.close();
  });
});
