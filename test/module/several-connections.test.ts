// @module-tag no-server
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterEach, describe, expect, test, vi } from 'vitest';
import {
  type BackendFactory,
  ConnectionFailed,
  getQueueToken,
  Handle,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  QueueConfigurationException,
  type QueueModuleOptions,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { QueueApplication } from '../../lib/module/queue-application.js';
import { drain } from '../../lib/testing.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { mentions } from '../support/mentions.js';
import { Gate, Journal, Mail, Slow } from './support/jobs.js';
import { start } from './support/run.js';

@Job({ connection: 'ledger', queue: 'payments' })
class Payment {
  @Handle()
  handle(journal: Journal): void {
    journal.write('paid');
  }
}

function application(ledger: BackendFactory = memory(), options: QueueModuleOptions = {}) {
  @Module({
    imports: [KinetisQueueModule.forRoot({ ...options, connections: { default: memory(), ledger } })],
    providers: [Journal, Gate, ...provideJobs(Mail, Slow, Payment)],
  })
  class AppModule {}
  return AppModule;
}

/** A backend whose reserves reject with the error, once there is one. */
function failing(reason: Promise<Error> | Error): BackendFactory {
  return async (context) =>
    Object.assign(await memory()(context), { reserve: async () => Promise.reject(await reason) });
}

const BOTH = '--connection=default,ledger';

afterEach(() => vi.unstubAllEnvs());

describe('a worker process', () => {
  test.each([
    [['--queue=mail:10,slow:2'], {}, ['default: mail,slow at 12']],
    [['--queue=mail:10,slow'], {}, ['default: mail,slow at 11']],
    [['--queue=mail:10,slow:2', '--concurrency=5'], {}, ['default: mail,slow at 5']],
    [['--queue=mail,slow:2'], { QUEUE_CONCURRENCY: '20' }, ['default: mail,slow at 20']],
    [[BOTH, '--concurrency=3'], {}, ['default: mail,slow at 3', 'ledger: payments at 3']],
    [['--connection=ledger,default', '--queue=a'], {}, ['ledger: a at 1', 'default: mail,slow at 1']],
    [['--queue=mail:4,ledger/mail:2'], {}, ['default: mail at 4', 'ledger: mail at 2']],
    [['--queue=ledger/payments'], {}, ['ledger: payments at 1']],
    [[], { QUEUE_WORKER_QUEUES: 'mail:4, ledger/a:2' }, ['default: mail at 4', 'ledger: a at 2']],
    [[], { QUEUE_CONNECTION_NAME: 'ledger, default' }, ['ledger: payments at 1', 'default: mail,slow at 1']],
    [['--queue=slow'], { QUEUE_WORKER_QUEUES: 'ledger/a:2' }, ['default: slow at 1']],
  ])('with %j and %j serves %j', async (argv, env, expected) => {
    const run = start(application(), [...argv, '--max-time=0.01'], undefined, env);
    expect(await run.ended).toBe(0);
    const started = run.log.event('worker.started');
    expect(
      started.map(({ connection, queues, concurrency }) =>
        [connection, ': ', queues, ' at ', concurrency].join(''),
      ),
    ).toEqual(expected);
  });

  test.each([
    [['--queue=mail:1,mail:2'], ['mail']],
    [['--queue=mail,default/mail'], ['mail']],
    [['--queue=leger/payments'], ['leger', 'ledger']],
    [['--connection=default,leger'], ['leger', 'ledger']],
    [[BOTH, '--once'], ['--once']],
  ])('with %j does not start', async (argv, facts) => {
    const run = start(application(), argv);
    expect(await run.ended).toBe(64);
    expect(run.log.event('worker.started')).toEqual([]);
    expect(run.log.event('worker.not-started')[0]?.['error']).toMatch(mentions(...facts));
  });

  test('ends on every connection when one reaches a limit, and waits for running jobs without a timeout', async () => {
    const run = start(application(), [BOTH, '--max-jobs=2', '--shutdown-timeout=0']);
    const app = await run.app;
    const [journal, queue] = [app.get(Journal), app.get(Queue)];
    await queue.push(new Slow('slow'));
    await journal.has(1);
    await queue.pushMany([new Payment(), new Payment(), new Payment()]);
    await eventually('one worker to stop', () => run.log.event('worker.stopped').length === 1);
    await queue.push(new Mail('too late'));
    app.get(Gate).open();
    expect(await run.ended).toBe(0);
    expect(journal.lines).toEqual(['slow began', 'paid', 'paid', 'slow ended']);
  });

  test.each([
    [69, new ConnectionFailed('down')],
    [70, new RangeError('a bug')],
  ])(
    'exits with %i when one connection fails, even if the shutdown of the other is forced',
    async (code, error) => {
      const failure = deferred<Error>();
      const argv = [BOTH, '--max-connection-failures=1', '--shutdown-timeout=0.01'];
      const run = start(application(failing(failure.promise)), argv);
      const app = await run.app;
      const journal = app.get(Journal);
      await app.get(Queue).push(new Slow('slow'));
      await journal.has(1);
      failure.resolve(error);
      expect(await run.ended).toBe(code);
      expect(journal.lines).toEqual(['slow began', 'slow aborted']);
    },
  );

  test('serves one connection during an outage of the other, and is live but not ready', async () => {
    const run = start(application(failing(new ConnectionFailed('down'))), [BOTH, '--health-port=0']);
    const app = await run.app;
    await waitFor('the outage', () => run.log.event('worker.connection-lost')[0]);
    await app.get(Queue).push(new Slow('slow'));
    await app.get(Journal).has(1);
    const port = Number(run.log.event('worker.health')[0]?.['port']);
    const [live, ready] = await Promise.all(
      ['live', 'ready'].map((path) => fetch(`http://127.0.0.1:${port}/${path}`)),
    );
    expect([live?.status, ready?.status]).toEqual([200, 503]);
    expect(await ready?.json()).toMatchObject({ reached: false, running: 1 });
    process.emit('SIGTERM');
    app.get(Gate).open();
    expect(await run.ended).toBe(0);
  });
});

describe('a list of workers inside the application', () => {
  const boot = (worker: NonNullable<QueueModuleOptions['worker']>, ledger?: BackendFactory) =>
    NestFactory.createApplicationContext(application(ledger, { worker }), {
      logger: false,
      abortOnError: false,
    });

  test('serves every entry, whatever the variables name, and drains them all on close', async () => {
    vi.stubEnv('QUEUE_WORKER_QUEUES', 'other');
    const app = await boot([{ queues: ['slow:2', 'mail:1'] }, { connection: 'ledger' }]);
    const [journal, queue] = [app.get(Journal), app.get(Queue)];
    await queue.pushMany([new Slow('a'), new Slow('b'), new Slow('c')]);
    await queue.push(new Payment());
    await app.get<Queue>(getQueueToken('ledger')).push(new Payment());
    await journal.has(4);
    await expect(drain(app, { connection: 'ledger' })).rejects.toThrow(mentions('ledger'));
    const closing = app.close();
    setImmediate(app.get(Gate).open);
    await closing;
    expect(journal.lines.toSorted()).toEqual(['a began', 'a ended', 'b began', 'b ended', 'paid', 'paid']);
  });

  test('keeps the other workers running when one fails, and reports the failure', async () => {
    const app = await boot([{}, { connection: 'ledger' }], failing(new RangeError('a bug')));
    const workers = app.get(QueueApplication, { strict: false }).workers;
    await eventually('the failure', () => !workers.running);
    await app.get(Queue).push(new Mail('mail'));
    await app.get(Journal).has(1);
    await app.close();
    expect(workers.result).toMatchObject({ exitCode: 70 });
  });

  test.each([
    [[{}, { concurrency: 0 }], 'worker[1].concurrency'],
    [[{ queues: ['mail:0'] }], 'mail:0'],
    [[{}, { connection: 'leger' }], 'leger'],
    [[{ prefetch: 10, crashAllowance: 0 }], 'crashAllowance'],
    [['ledger' as never], 'worker[0]'],
  ])('%j fails the boot', async (worker, fact) => {
    const booting = boot(worker);
    await expect(booting).rejects.toThrow(QueueConfigurationException);
    await expect(booting).rejects.toThrow(mentions(fact));
  });
});
