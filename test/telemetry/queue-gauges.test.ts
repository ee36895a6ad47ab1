// @module-tag no-server
import { diag, type DiagLogger } from '@opentelemetry/api';
import { AggregationTemporality } from '@opentelemetry/sdk-metrics';
import { afterEach, expect, test } from 'vitest';
import { Job, memory, type ObservedConnection, provideJobs, type QueueCounts } from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { createInstruments } from '../../lib/telemetry/instruments.js';
import { QueueGauges } from '../../lib/telemetry/queue-gauges.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';
import { mentions } from '../support/mentions.js';
import { Notify } from './support/order.jobs.js';
import { startApplication } from './support/start-application.js';
import { TelemetryFixture } from './support/telemetry-fixture.js';

const WAITING = 'kinetis_queue.queue.waiting';
const OLDEST = 'kinetis_queue.queue.oldest_age';

@Job({ queue: 'bulk' })
class Later {
  handle(): void {}
}

const byQueue = async (fixture: TelemetryFixture, metric: string) =>
  Object.fromEntries(
    (await fixture.measured(metric)).map(({ attributes, value }) => [
      attributes['messaging.destination.name'],
      value,
    ]),
  );

test('queues that are named are measured, until their application closes', async () => {
  const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
  let now = Date.now();
  const backend = memory({ clock: { now: () => now } });
  const telemetry = fixture.telemetry({ measureQueues: { default: ['mail', 'bulk'], ledger: ['mail'] } });
  const app = await startApplication(backend, { telemetry }, provideJobs(Notify, Later));
  await app.get(Queue).pushMany([new Notify('1'), new Notify('2')]);
  now += 90_000;
  expect(await byQueue(fixture, WAITING)).toEqual({ mail: 2, bulk: 0 });
  expect(await byQueue(fixture, OLDEST)).toEqual({ mail: 90, bulk: 0 });
  const [point] = await fixture.measured(WAITING);
  expect(point?.attributes).toMatchObject({ 'kinetis_queue.connection': 'default' });
  await app.close();
  expect(await byQueue(fixture, WAITING)).toEqual({});
});

test('queues that a worker watches are measured while it runs, unless that is turned off', async () => {
  for (const measureWatchedQueues of [true, false]) {
    const telemetry = new TelemetryFixture(AggregationTemporality.DELTA);
    const fixture = new WorkerFixture();
    fixture.telemetry = telemetry.telemetry({ measureWatchedQueues });
    const worker = fixture.worker({ queues: ['mail', 'bulk'] });
    expect(await byQueue(telemetry, WAITING)).toEqual({});
    const running = worker.run();
    expect(await byQueue(telemetry, WAITING)).toEqual(measureWatchedQueues ? { mail: 0, bulk: 0 } : {});
    worker.stop();
    await running;
    expect(await byQueue(telemetry, WAITING)).toEqual({});
  }
});

const COUNTS: QueueCounts = {
  ready: 3,
  delayed: null,
  reserved: null,
  failed: null,
  oldestReadySeconds: 7,
  paused: false,
};

class Connection implements ObservedConnection {
  readonly driver = 'test';
  readonly asked: string[] = [];

  constructor(
    readonly name: string,
    readonly answer: (queue: string) => Promise<QueueCounts>,
  ) {}

  counts(queue: string): Promise<QueueCounts> {
    this.asked.push(queue);
    return this.answer(queue);
  }
}

function gaugesOf(fixture: TelemetryFixture, longestMs?: number): QueueGauges {
  return new QueueGauges(createInstruments(fixture.meterProvider), longestMs);
}

test('a queue that is observed twice is asked for once, until nobody observes it', async () => {
  const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
  const gauges = gaugesOf(fixture);
  const connection = new Connection('default', async () => COUNTS);
  const stops = [gauges.observe(connection, ['mail']), gauges.observe(connection, ['mail', 'bulk'])];
  await fixture.measured(WAITING);
  expect(connection.asked).toEqual(['mail', 'bulk']);
  stops[1]?.();
  stops[1]?.();
  expect(await byQueue(fixture, WAITING)).toEqual({ mail: 3 });
  stops[0]?.();
  expect(await byQueue(fixture, WAITING)).toEqual({});
});

test('no age is reported if the backend cannot know it', async () => {
  const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
  gaugesOf(fixture).observe(
    new Connection('default', async () => ({ ...COUNTS, oldestReadySeconds: null })),
    ['mail'],
  );
  expect(await byQueue(fixture, WAITING)).toEqual({ mail: 3 });
  expect(await byQueue(fixture, OLDEST)).toEqual({});
});

test('every queue is counted while the store of the limits is down', async () => {
  const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
  const limitStatus = () => Promise.reject(new RangeError('down'));
  const connection = Object.assign(new Connection('default', async () => COUNTS), { limitStatus });
  gaugesOf(fixture).observe(connection, ['mail', 'bulk']);
  expect(await byQueue(fixture, WAITING)).toEqual({ mail: 3, bulk: 3 });
});

afterEach(() => diag.disable());

test('a server that fails, or never answers, costs its own queues only, and is not asked twice at a time', async () => {
  const warned: string[] = [];
  const logger = {
    warn: (message: string) => void warned.push(message),
  } as Partial<DiagLogger> as DiagLogger;
  diag.setLogger(logger, { suppressOverrideMessage: true });
  const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
  const gauges = gaugesOf(fixture, 50);
  const silent = new Connection('silent', () => new Promise(() => undefined));
  gauges.observe(silent, ['mail']);
  gauges.observe(new Connection('broken', () => Promise.reject(new RangeError('password hunter2'))), [
    'mail',
  ]);
  gauges.observe(new Connection('good', async () => COUNTS), ['mail']);
  const connections = async () =>
    (await fixture.measured(WAITING)).map(({ attributes }) => attributes['kinetis_queue.connection']);
  expect(await connections()).toEqual(['good']);
  expect(await connections()).toEqual(['good']);
  expect(silent.asked).toEqual(['mail']);
  expect(warned).toHaveLength(2);
  expect(warned[0]).toMatch(mentions('broken', 'RangeError'));
  expect(warned[0]).not.toContain('hunter2');
});

test('the gauge of parked jobs returns to 0', async () => {
  const fixture = new TelemetryFixture(AggregationTemporality.CUMULATIVE);
  let counts: QueueCounts = { ...COUNTS, parked: 5 };
  gaugesOf(fixture).observe(new Connection('default', async () => counts), ['mail']);
  expect(await byQueue(fixture, 'kinetis_queue.queue.parked')).toEqual({ mail: 5 });
  counts = COUNTS;
  expect(await byQueue(fixture, 'kinetis_queue.queue.parked')).toEqual({ mail: 0 });
});
