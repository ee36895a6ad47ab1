// @module-tag no-server
import { Injectable, Module, type OnApplicationBootstrap, type Provider } from '@nestjs/common';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type BackendFactory,
  connectQueue,
  getQueueToken,
  Handle,
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  type Queue,
  QueueWorkers,
  sync,
} from '../../lib/index.js';
import type { LogLines } from '../support/log-lines.js';
import { mentions } from '../support/mentions.js';
import { boot, provider } from './support/boot.js';
import { Journal, Mail, Note } from './support/jobs.js';
import { start } from './support/run.js';

@Job({ connection: 'ledger', queue: 'payments' })
class Payment {
  @Handle()
  handle(): void {}
}

/** A memory backend that passes for a server, so that its lack of a worker is not reported by itself. */
const durable: BackendFactory = async (context) => {
  const backend = await memory({ stateStore: true })(context);
  return Object.assign(backend, { capabilities: { ...backend.capabilities, durable: true } });
};

function application(providers: Provider[], ledger = durable) {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: durable, ledger } })],
    providers: [Journal, ...providers],
  })
  class AppModule {}
  return AppModule;
}

const BOTH = '--connection=default,ledger';
const NIGHTLY = provideSchedules({
  name: 'nightly',
  cron: '0 3 * * *',
  connection: 'ledger',
  job: () => new Note(''),
});
const unserved = (log: LogLines) => log.event('worker.unserved-connection');
const served = (log: LogLines) =>
  log.event('worker.started').map(({ connection, queues }) => `${connection}: ${queues}`);

async function runBriefly(providers: Provider[], argv: string[], ledger?: BackendFactory) {
  const run = start(application(providers, ledger), [...argv, '--max-time=0.01']);
  return { code: await run.ended, log: run.log };
}

describe('a worker process', () => {
  test.each([
    ['a job', provideJobs(Note, Payment)],
    ['a schedule', [...provideJobs(Note), ...NIGHTLY]],
  ])('warns of a connection that %s names, and gives the flag', async (_, providers) => {
    const { log } = await runBriefly(providers, []);
    expect(unserved(log)).toMatchObject([{ connection: 'ledger', msg: expect.stringContaining(BOTH) }]);
  });

  test.each([
    [['--queue=default'], BOTH],
    [['--once', '--poll-timeout=0.01'], '--connection=ledger'],
  ])('gives a flag that works together with %j', async (argv, flag) => {
    const providers = provideJobs(Note, Payment);
    const { log } = await runBriefly(providers, argv);
    expect(unserved(log)).toMatchObject([{ msg: expect.stringContaining(flag) }]);
    const again = await runBriefly(providers, [...argv, flag]);
    expect([again.code, unserved(again.log)]).toEqual([0, []]);
  });

  test('gives a flag that leaves each queue with its connection', async () => {
    @Job({ connection: 'audit', queue: 'default' })
    class Audit extends Payment {}
    const connections = { default: durable, ledger: durable, audit: durable };
    @Module({
      imports: [KinetisQueueModule.forRoot({ connections })],
      providers: [Journal, ...provideJobs(Note, Payment, Audit)],
    })
    class AppModule {}
    const run = start(AppModule, ['--queue=ledger/payments,default', '--max-time=0.01']);
    await run.ended;
    expect(unserved(run.log)).toMatchObject([{ msg: expect.stringContaining(`${BOTH},audit`) }]);
  });

  test.each([
    ['it serves', provideJobs(Note, Payment), [BOTH], durable],
    ['no job names', provideJobs(Note), [], durable],
    ['runs jobs inside the push', provideJobs(Note, Payment), [], sync()],
    ['jobs use only by default', provideJobs(Note, Payment), ['--connection=ledger'], durable],
  ])('does not warn of a connection that %s', async (_, providers, argv, ledger) => {
    const { code, log } = await runBriefly(providers, argv, ledger);
    expect([code, unserved(log)]).toEqual([0, []]);
  });

  test('gives the flag if all jobs name another connection', async () => {
    const { code, log } = await runBriefly(provideJobs(Payment), []);
    expect(code).toBe(64);
    expect(log.event('worker.not-started')[0]?.['error']).toMatch(mentions('--connection=ledger'));
  });

  test('runs the jobs that reach a connection only through its Queue', async () => {
    const run = start(application(provideJobs(Note, Mail)), [BOTH, '--max-jobs=1'], async (app) => {
      await app.get<Queue>(getQueueToken('ledger')).push(new Mail('sent'));
    });
    expect(await run.ended).toBe(0);
    expect((await run.app).get(Journal).lines).toEqual(['sent']);
    expect(served(run.log)).toEqual(['default: mail,default', 'ledger: mail,default']);
    expect(run.log.event('worker.unwatched-queues')).toEqual([]);
  });

  test.each([
    ['a job', provideJobs(Mail, Payment), [BOTH], 'ledger: payments'],
    ['a schedule', [...provideJobs(Mail, Note), ...NIGHTLY], [BOTH], 'ledger: default'],
    ['a flag', provideJobs(Mail), ['--queue=mail,ledger/other'], 'ledger: other'],
  ])('adds no queue to a connection that has one from %s', async (_, providers, argv, expected) => {
    const { log } = await runBriefly(providers, argv);
    expect(served(log)[1]).toBe(expected);
    expect(log.event('worker.unwatched-queues')).toEqual([]);
  });

  test('checks the chunk handlers of the jobs that it takes over', async () => {
    @Job()
    class Row {}
    const providers = [provider(JobHandler(Row, { chunk: { size: 5 } }))];
    const ordered = memory({ limits: { default: { perGroup: { concurrency: 1, ordered: true } } } });
    const { code, log } = await runBriefly(providers, [BOTH], ordered);
    expect(code).toBe(64);
    expect(log.event('worker.not-started')[0]?.['error']).toMatch(mentions('Row', 'ordered'));
  });
});

describe('an application', () => {
  const connections = { default: memory(), ledger: durable };
  const providers = [Journal, ...provideJobs(Note, Payment)];

  test('warns of a connection that a job names, and gives the option', async () => {
    const { log } = await boot(providers, { connections, worker: true });
    const msg = expect.stringContaining("{ connection: 'ledger' }");
    expect(unserved(log)).toMatchObject([{ connection: 'ledger', msg }]);
  });

  test.each([[undefined], [false], [[{}, { connection: 'ledger' }]]])(
    'does not warn with worker: %j',
    async (worker) => {
      expect(unserved((await boot(providers, { connections, worker })).log)).toEqual([]);
    },
  );

  test('takes the connections from the environment', async () => {
    vi.stubEnv('QUEUE_CONNECTION_NAME', 'default,ledger');
    onTestFinished(() => void vi.unstubAllEnvs());
    const { app } = await boot([Journal, ...provideJobs(Mail)], { connections, worker: true });
    const workers = app.get(QueueWorkers).list();
    expect(workers.map(({ connection, queues }) => `${connection}: ${queues}`)).toEqual([
      'default: mail',
      'ledger: mail',
    ]);
  });

  test('does not warn if a boot hook starts the missing worker', async () => {
    @Injectable()
    class Starter implements OnApplicationBootstrap {
      constructor(readonly workers: QueueWorkers) {}

      async onApplicationBootstrap(): Promise<void> {
        await this.workers.start({ connection: 'ledger' });
      }
    }
    expect(unserved((await boot([...providers, Starter], { connections, worker: true })).log)).toEqual([]);
  });
});

test('without Nest, a worker of a connection that no job names also follows later handlers', async () => {
  const client = await connectQueue({ default: memory(), ledger: memory() }, { logger: false });
  onTestFinished(() => client.close());
  client.handle(Note, () => undefined);
  const worker = await client.workers.start({ connection: 'ledger' });
  client.handle(Mail, () => undefined);
  await vi.waitFor(() => expect(worker.queues).toEqual(['default', 'mail']));
});
