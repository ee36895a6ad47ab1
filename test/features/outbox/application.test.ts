// @module-tag no-server
import { Test } from '@nestjs/testing';
import { SpanKind } from '@opentelemetry/api';
import Sqlite from 'better-sqlite3';
import { describe, expect, it, onTestFinished } from 'vitest';
import { bullBoardQueues } from '../../../lib/bull-board.js';
import { isName } from '../../../lib/contract/index.js';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../../lib/health.js';
import {
  type BackendFactory,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  type QueueModuleOptions,
} from '../../../lib/index.js';
import { Queue } from '../../../lib/api/index.js';
import { outboxQueueOf } from '../../../lib/features/outbox/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { drain, recordQueues, testBackendContext } from '../../../lib/testing.js';
import { commandLine, jsonOf } from '../../cli/support/command-line.js';
import { findingsOf } from '../../cli/support/findings.js';
import { sqliteStore } from '../../cli/support/sqlite-store.js';
import { resultsOf } from '../../health/results-of.js';
import { waitFor } from '../../support/eventually.js';
import { temporaryFile } from '../../support/sql/files.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';
import { TelemetryFixture } from '../../telemetry/support/telemetry-fixture.js';
import { OutboxFixture } from './outbox-fixture.js';

const OUTBOX = 'kinetis-outbox-default';

@Job()
class BookOrder {
  handle(): void {}
}

async function committed<T>(
  file: string,
  push: (options: { transaction: unknown }) => Promise<T>,
): Promise<T> {
  const transaction = new Sqlite(file).exec('begin');
  const result = await push({ transaction });
  transaction.exec('commit').close();
  return result;
}

function moduleOf(connections: { default: BackendFactory } & Record<string, BackendFactory>, options = {}) {
  return Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections, ...options }), KinetisQueueHealthModule],
    providers: provideJobs(BookOrder),
  });
}

async function open(options: Omit<QueueModuleOptions, 'connections'> = {}) {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  const connections = {
    default: memory({ outbox: 'db' }),
    db: sql({ connection: { driver: 'sqlite', file } }),
  };
  const app = await moduleOf(connections, options).compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  return { app, push: () => committed(file, (given) => app.get(Queue).push(new BookOrder(), given)) };
}

it.for([
  ['does not exist', 'nowhere'],
  ['cannot join a transaction', 'other'],
  ['is the connection itself', 'default'],
])('an outbox that %s fails the boot', async ([, outbox]) => {
  await expect(moduleOf({ default: memory({ outbox }), other: memory() }).compile()).rejects.toMatchObject({
    code: 'QUEUE_CONFIGURATION',
  });
});

it('connections with the longest names have outbox queues of their own', () => {
  const queues = ['a', 'b'].map((last) => outboxQueueOf('c'.repeat(79) + last));
  expect(new Set(queues.filter(isName)).size).toBe(2);
});

it('an application without an outbox can use the name of one', async () => {
  const fixture = new WorkerFixture(await memory()(testBackendContext()));
  await fixture.push('a', { queue: OUTBOX });
  expect(await fixture.queue.queues()).toEqual([OUTBOX]);
  expect(await fixture.worker({ queues: [OUTBOX], maxJobs: 1 }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a']);
});

it('drain() relays the outbox', async () => {
  const { app, push } = await open();
  const id = await push();
  expect(await drain(app)).toMatchObject([{ id, connection: 'default', outcome: 'acked' }]);
});

it('recorded queues record a push in a transaction on its own connection', async () => {
  const builder = moduleOf({ default: memory({ outbox: 'db' }), db: memory() });
  recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  await app.get(Queue).push(new BookOrder(), { transaction: {} });
  expect(await drain(app)).toMatchObject([{ connection: 'default', queue: 'default', outcome: 'acked' }]);
});

it('the health check is down while jobs wait for a relay, and Bull Board has the outbox', async () => {
  const { app, push } = await open();
  const health = resultsOf(app.get(QueueHealthIndicator, { strict: false }));
  const check = async () => (await health.outboxCheck('outbox', { maxWaiting: 0, timeoutMs: 45_000 })).outbox;
  await push();
  expect(await check()).toMatchObject({ status: 'down', waiting: 1, oldestSeconds: expect.any(Number) });
  expect(bullBoardQueues(app).map((queue) => queue.getName())).toContainEqual(
    expect.stringContaining(OUTBOX),
  );
  await drain(app);
  expect(await check()).toMatchObject({ status: 'up', waiting: 0 });
  await expect(health.outboxCheck('outbox', { connection: 'db' })).rejects.toMatchObject({
    code: 'INVALID_QUEUE_ARGUMENT',
  });
});

it('the trace continues from the push to the handler, and a worker measures the outbox', async () => {
  const fixture = new TelemetryFixture();
  const { app, push } = await open({ telemetry: fixture.telemetry(), worker: {} });
  await app.init();
  await push();
  const spans = await fixture.ended(2);
  const [pushed, handled] = [SpanKind.PRODUCER, SpanKind.CONSUMER].map((kind) =>
    spans.find((span) => span.kind === kind),
  );
  expect(handled?.parentSpanContext?.spanId).toBe(pushed?.spanContext().spanId);
  expect(handled?.spanContext().traceId).toEqual(expect.any(String));
  for (const metric of ['kinetis_queue.queue.waiting', 'kinetis_queue.queue.oldest_age']) {
    const queues = (await fixture.measured(metric)).map(
      ({ attributes }) => attributes['messaging.destination.name'],
    );
    expect(queues).toContain(OUTBOX);
  }
});

describe('the CLI', () => {
  async function openCli() {
    const [broker, db] = [await sqliteStore(), await sqliteStore('db')];
    const env = { ...broker.env, ...db.env, QUEUE_CONNECTIONS: 'default,db', QUEUE_OUTBOX: 'db' };
    const fixture = new OutboxFixture({ broker: broker.backend, db: db.backend });
    const id = await committed(db.env['DB_DB_DATABASE'] as string, (given) => fixture.push('a', given));
    return { env, fixture, id };
  }

  it('shows the outbox in stats, and does not move it', async () => {
    const { env } = await openCli();
    expect(await commandLine(['move', '--from=db', '--to=default'], { env })).toMatchObject({ code: 0 });
    expect((await jsonOf(['stats'], { env })).json).toMatchObject({
      total: { ready: 0 },
      outbox: { connection: 'db', queue: OUTBOX, ready: 1, oldestReadySeconds: expect.any(Number) },
    });
  });

  it('moves a queue that is only named like an outbox', async () => {
    const [from, to] = [await sqliteStore(), await sqliteStore('db')];
    await new WorkerFixture(from.backend).push('a', { queue: OUTBOX });
    const env = { ...from.env, ...to.env, QUEUE_CONNECTIONS: 'default,db' };
    expect(await commandLine(['move', '--from=default', '--to=db'], { env })).toMatchObject({ code: 0 });
    expect(await to.backend.count(OUTBOX)).toMatchObject({ ready: 1 });
  });

  it('has doctor report an outbox that nothing relays', async () => {
    const { env, fixture } = await openCli();
    const stuck = await findingsOf(env, '--waited=0.001');
    expect([stuck.code, stuck.about('outbox')]).toMatchObject([1, [{ level: 'problem' }]]);
    fixture.startRelay();
    await fixture.relayed();
    expect((await findingsOf(env)).about('outbox')).toMatchObject([{ level: 'ok' }]);
  });

  it('names a paused outbox with its age, and warns only while it holds a job', async () => {
    const { env, fixture } = await openCli();
    const { backend } = fixture.outbox;
    await backend.pauseQueue(OUTBOX);
    const named = {
      message: expect.stringMatching(/\d+ s/),
      action: { name: 'resume-queue', connection: 'db' },
    };
    expect((await findingsOf(env)).about('outbox')).toMatchObject([{ ...named, level: 'warning' }]);
    expect((await jsonOf(['stats'], { env })).json).toMatchObject({
      outbox: { pause: { since: expect.any(String) } },
    });
    await backend.clear(OUTBOX);
    expect((await findingsOf(env)).about('outbox')).toMatchObject([{ ...named, level: 'ok' }]);
  });

  it('lists and retries a job that failed in the outbox', async () => {
    const { env, fixture, id } = await openCli();
    const { backend } = fixture.outbox;
    const failure = { cause: 'fatal', error: 'Error', message: 'too large', stack: null } as const;
    const [row] = await backend.reserve([OUTBOX], 1);
    await backend.settle([{ operation: 'fail', receipt: row?.receipt, failure }]);
    expect((await findingsOf(env)).about('outbox')).toMatchObject([{ level: 'warning' }]);
    expect((await jsonOf(['failed', 'list', '--connection=db'], { env })).json).toMatchObject({
      jobs: [{ id, class: 'LabelledJob', queue: OUTBOX }],
    });
    expect((await commandLine(['failed', 'retry', '--connection=db', `--id=${id}`], { env })).code).toBe(0);
    fixture.start();
    await waitFor('the job', () => fixture.begun.length === 1);
  });
});
