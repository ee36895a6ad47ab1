// @module-tag no-server
import { Test } from '@nestjs/testing';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type BackendFactory,
  getQueueToken,
  Handle,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  QueueAdmin,
  QueueConfigurationException,
  sync,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sqs } from '../../lib/sqs.js';
import { drain, recordQueues } from '../../lib/testing.js';
import { mentions } from '../support/mentions.js';

afterEach(() => vi.unstubAllEnvs());

type Connections = { readonly default: BackendFactory } & Readonly<Record<string, BackendFactory>>;

@Job({ track: true, connection: 'other' })
class Answer {
  @Handle()
  handle(): number {
    return 42;
  }
}

/** No test here contacts a server, because a backend connects on first use. */
async function boot(connections?: Connections) {
  const imports = [connections ? KinetisQueueModule.forRoot({ connections }) : KinetisQueueModule.forRoot()];
  const app = await Test.createTestingModule({ imports }).compile();
  app.useLogger(false);
  return app.init();
}

async function bootFrom(variables: Record<string, string>) {
  for (const name of Object.keys(process.env))
    if (/^(QUEUE|DB|REDIS)_/.test(name)) vi.stubEnv(name, undefined);
  if (variables['QUEUE_CONNECTION'] === 'sql') vi.stubEnv('DATABASE_URL', 'sqlite::memory:');
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  const app = await boot();
  onTestFinished(() => app.close());
  return (name: string) => app.get<Queue>(getQueueToken(name)).connection;
}

describe('the state store in the environment', () => {
  test.each(['memory', 'sql', 'redis', 'rabbitmq', 'sqs'])('configures a %s connection', async (backend) => {
    const connection = await bootFrom({
      QUEUE_CONNECTIONS: 'default,state',
      QUEUE_CONNECTION: backend,
      QUEUE_STATE_CONNECTION: 'redis',
      QUEUE_STATE_STORE: 'state',
      QUEUE_TRACK: 'true',
      QUEUE_HISTORY_MAX_AGE_SECONDS: '60',
      QUEUE_HISTORY_MAX_COUNT: '5',
    });
    const history = { maxAgeSeconds: 60, maxCount: 5 };
    expect(connection('default').settings).toMatchObject({ stateStore: 'state', track: true, history });
    expect(connection('default').hasStateStore).toBe(true);
    expect(connection('state').settings).toMatchObject({ stateStore: false, track: false, history });
  });

  test('has separate variables for a named connection, and is off by default', async () => {
    const connection = await bootFrom({
      QUEUE_CONNECTIONS: 'default,big-ledger',
      QUEUE_CONNECTION: 'memory',
      QUEUE_BIG_LEDGER_CONNECTION: 'memory',
      QUEUE_BIG_LEDGER_STATE_STORE: 'TRUE',
      QUEUE_BIG_LEDGER_TRACK: 'true',
      QUEUE_BIG_LEDGER_HISTORY_MAX_COUNT: '7',
    });
    const history = { maxAgeSeconds: 86_400, maxCount: 7 };
    expect(connection('big-ledger').settings).toMatchObject({ stateStore: true, track: true, history });
    expect(connection('default').hasStateStore).toBe(false);
  });

  test('can keep the arguments of every job', async () => {
    const connection = await bootFrom({
      QUEUE_CONNECTION: 'memory',
      QUEUE_STATE_STORE: 'true',
      QUEUE_TRACK: 'args',
    });
    expect(connection('default').settings.track).toEqual({ args: true });
  });

  test('has no effect on the sync backend', async () => {
    const connection = await bootFrom({
      QUEUE_CONNECTION: 'sync',
      QUEUE_STATE_STORE: 'true',
      QUEUE_TRACK: 'true',
    });
    expect(connection('default').hasStateStore).toBe(false);
  });

  test.each([
    [{ QUEUE_STATE_STORE: 'redis://:hunter2@host' }, ['QUEUE_STATE_STORE']],
    [{ QUEUE_STATE_STORE: 'db' }, ['QUEUE_STATE_STORE', 'db']],
    [{ QUEUE_TRACK: 'yes' }, ['QUEUE_TRACK']],
    [{ QUEUE_TRACK: 'true' }, ['QUEUE_STATE_STORE']],
    [
      { QUEUE_CONNECTIONS: 'default,a-b', QUEUE_A_B_CONNECTION: 'memory', QUEUE_A_B_TRACK: 'true' },
      ['QUEUE_A_B_STATE_STORE'],
    ],
    [{ QUEUE_HISTORY_MAX_COUNT: '0' }, ['QUEUE_HISTORY_MAX_COUNT']],
    [{ QUEUE_HISTORY_MAX_AGE_SECONDS: '1d' }, ['QUEUE_HISTORY_MAX_AGE_SECONDS']],
  ])('%j is rejected at boot, and the error names the variable', async (variables, facts) => {
    const booting = bootFrom({ QUEUE_CONNECTION: 'memory', ...variables });
    await expect(booting).rejects.toThrow(QueueConfigurationException);
    await expect(booting).rejects.toThrow(mentions(...facts));
    await expect(booting).rejects.not.toThrow('hunter2');
  });
});

describe('monitoring', () => {
  test.each(['memory', 'sql', 'redis'])('turns on the own state store of %s', async (backend) => {
    const connection = await bootFrom({ QUEUE_CONNECTION: backend, QUEUE_MONITORING: 'true' });
    expect(connection('default').stateStoreName).toBe('default');
  });

  test('keeps a state store that is named', async () => {
    const app = await boot({ default: memory({ monitoring: true, stateStore: 'b' }), b: memory() });
    onTestFinished(() => app.close());
    expect(app.get(Queue).connection.stateStoreName).toBe('b');
  });

  test.each([
    ['on a broker', rabbitmq({ monitoring: true })],
    ['if the state store is turned off', redis({ monitoring: true, stateStore: false })],
  ])('is rejected %s', (_, backend) => expect(boot({ default: backend })).rejects.toThrow('stateStore'));

  test('is advised in the way in which the connection is configured', async () => {
    vi.stubEnv('QUEUE_CONNECTION', 'memory');
    const adviceOf = async (connections?: Connections) => {
      const app = await boot(connections);
      onTestFinished(() => app.close());
      const { message } = await (await app.resolve(QueueAdmin)).workers().catch((error) => error);
      return message.match(/QUEUE_\w+|monitoring: true|stateStore/g);
    };
    expect(await adviceOf({ default: memory() })).toEqual(['monitoring: true']);
    expect(await adviceOf()).toEqual(['QUEUE_MONITORING']);
  });
});

describe('the state store of an application', () => {
  test.each<[string, Connections, string[]]>([
    ['an unknown connection', { default: memory({ stateStore: 'db' }) }, ['db']],
    ['RabbitMQ itself', { default: rabbitmq({ stateStore: true }) }, ['rabbitmq']],
    ['SQS itself', { default: sqs({ stateStore: true }) }, ['sqs']],
    ['a RabbitMQ connection', { default: redis({ stateStore: 'b' }), b: rabbitmq() }, ['b', 'rabbitmq']],
    ['an SQS connection', { default: redis({ stateStore: 'b' }), b: sqs() }, ['b', 'sqs']],
    ['a sync connection', { default: memory({ stateStore: 'b' }), b: sync() }, ['b', 'sync']],
    ['memory under a durable queue', { default: redis({ stateStore: 'b' }), b: memory() }, ['b', 'memory']],
  ])('cannot be %s', async (_, connections, facts) => {
    const booting = boot(connections);
    await expect(booting).rejects.toThrow(QueueConfigurationException);
    await expect(booting).rejects.toThrow(mentions('default', 'stateStore', ...facts));
  });

  test('closes after its users, and after their waiters were rejected', async () => {
    const events: string[] = [];
    const observed =
      (factory: BackendFactory): BackendFactory =>
      async (context) => {
        const backend = await factory(context);
        const close = backend.close.bind(backend);
        return Object.assign(backend, {
          async close() {
            await new Promise(setImmediate);
            events.push(context.connection);
            await close();
          },
        });
      };
    const app = await boot({
      default: observed(memory()),
      plain: observed(memory()),
      other: observed(memory({ stateStore: 'default' })),
    });
    const queue = app.get<Queue>(getQueueToken('other'));
    const waiting = queue
      .job(await queue.push(new Answer()))
      .result()
      .catch(() => events.push('waiter'));
    await app.close();
    await waiting;
    expect(events).toEqual(['waiter', 'plain', 'other', 'default']);
  });

  test('is in memory for every connection under recordQueues()', async () => {
    const connections = { default: redis(), other: sqs({ stateStore: 'default' }) };
    const builder = Test.createTestingModule({
      imports: [KinetisQueueModule.forRoot({ connections })],
      providers: [...provideJobs(Answer)],
    });
    recordQueues(builder);
    const app = await (await builder.compile()).init();
    onTestFinished(() => app.close());
    for (const name of Object.keys(connections)) {
      expect(app.get<Queue>(getQueueToken(name)).connection.hasStateStore).toBe(true);
    }
    const queue = app.get<Queue>(getQueueToken('other'));
    const id = await queue.push(new Answer());
    await drain(app);
    expect(await queue.job(id, Answer).result()).toBe(42);
  });
});

test('a backend that wraps a built-in one and copies its capabilities boots without a state store', async () => {
  const wrapping = async (context) => {
    const inner = await memory()(context);
    const get = (_, key) => (key === 'stateStore' ? undefined : (inner[key]?.bind?.(inner) ?? inner[key]));
    return new Proxy({}, { get });
  };
  const imports = [KinetisQueueModule.forRoot({ connections: { default: wrapping } })];
  const app = await Test.createTestingModule({ imports }).compile();
  expect(await app.get(Queue).size()).toBe(0);
  await app.close();
});
