// @module-tag no-server
import { once } from 'node:events';
import { Module, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterEach, expect, test, vi } from 'vitest';
import { SqliteDialect } from '../../lib/backends/sql/dialects/sqlite.dialect.js';
import { StatementFailed, translateError } from '../../lib/backends/sql/server-errors.js';
import { CLOCK, encodeBody, type QueuedJob, type SettleOutcome } from '../../lib/contract/index.js';
import * as exceptions from '../../lib/contract/exceptions.js';
import { Keyring } from '../../lib/encryption/index.js';
import { JobFailedPermanently } from '../../lib/events/index.js';
import { Handle, Job, type JobDelivery } from '../../lib/jobs/index.js';
import { ClearableQueue, Queue, QueueAdmin, QueueConsumer } from '../../lib/api/index.js';
import { KinetisQueueModule, memory, provideJobs, sync } from '../../lib/index.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { migrated, newJob, openBackend } from '../support/sql/files.js';
import { queuesOver } from '../support/backends/fake-backend.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

/** In every payload below: no message may show it. */
const PAYLOAD = 'hunter2-in-the-payload';

type ExceptionName = Exclude<keyof typeof exceptions, 'QueueException' | 'QueueServerException'>;

interface Provoked {
  /** Causes the error and returns it. */
  readonly by: () => Promise<unknown>;
  readonly code: string;
  /** What the message must name: the option, class, limit or command. */
  readonly names?: readonly string[];
}

class Note {
  constructor(readonly text: unknown) {}

  handle(): void {}
}
Job({ args: ['text'] })(Note);

class TakesText extends Note {
  @Handle()
  override handle(_text?: string): void {}
}
Job({ args: ['text'] })(TakesText);

const keyring = new Keyring([Buffer.alloc(32).toString('base64')]);
const encrypted = (purpose: string) => keyring.encrypt(purpose, [PAYLOAD]);

class Silent {
  async use(): Promise<void> {}
}

async function thrownBy(run: () => unknown): Promise<unknown> {
  try {
    await run();
  } catch (error) {
    return error;
  }
  throw new Error('Expected an exception, came none.');
}

const apps: { close(): Promise<void> }[] = [];
afterEach(async () => {
  vi.doUnmock('@mikro-orm/core');
  for (const app of apps.splice(0)) await app.close();
});

async function application(metadata: ModuleMetadata) {
  class AppModule {}
  Module(metadata)(AppModule);
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  apps.push(app);
  return app;
}

/** The final failure of one job, as a listener receives it. */
async function failureOf(fixture: WorkerFixture, options: Partial<WorkerOptions> = {}): Promise<unknown> {
  await fixture.worker(options, [JobFailedPermanently]).processNext(1);
  const [event] = fixture.events;
  return event instanceof JobFailedPermanently ? event.error : undefined;
}

function stored(args: { readonly [name: string]: string }, attempts = 0) {
  const [id, pushedAt] = ['0'.repeat(32), '2026-01-01T00:00:00.000Z'];
  const job = newJob({ queue: 'default', header: { attempts } });
  return {
    ...job,
    id,
    body: encodeBody({ id, pushedAt, class: 'LabelledJob', args, maxAttempts: 1, metadata: {}, chain: [] }),
  };
}

/** A queue over a backend that runs each job in its push. */
async function syncQueue(): Promise<Queue> {
  const app = await application({
    imports: [KinetisQueueModule.forRoot({ connections: { default: sync() } })],
  });
  return app.get(Queue);
}

async function delivered(fixture: WorkerFixture): Promise<{ consumer: QueueConsumer; job: QueuedJob }> {
  await fixture.queue.push(new LabelledJob(PAYLOAD));
  const consumer = new QueueConsumer(fixture.queue);
  return { consumer, job: (await consumer.pop(1, ['default'])) as QueuedJob };
}

/** What the signal of a running delivery aborts with. */
async function abortedBy(
  fixture: WorkerFixture,
  meanwhile: (delivery: JobDelivery) => unknown,
): Promise<unknown> {
  let reason: unknown;
  fixture.handler = async (delivery) => {
    await meanwhile(delivery);
    reason = delivery.signal.reason;
  };
  await fixture.push(PAYLOAD);
  await fixture.worker().processNext(1);
  return reason;
}

function errorOf(outcomes: readonly SettleOutcome[]): unknown {
  const [outcome] = outcomes;
  return outcome !== undefined && 'error' in outcome ? outcome.error : undefined;
}

class Timed extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 0.01 })(Timed);

const PROVOKED: Readonly<Partial<Record<ExceptionName, Provoked>>> = {
  ConnectionFailed: {
    by: async () => {
      const { backend, orm } = await migrated({ acquireTimeoutMs: 20 });
      return orm.em.transactional(() => thrownBy(() => backend.reserve(['mail'], 1)));
    },
    code: 'QUEUE_CONNECTION_FAILED',
  },
  DecodingDefectException: {
    by: async () => {
      const backend = new ScriptedBackend();
      backend.extraItems.push(ScriptedBackend.defectItem());
      return thrownBy(() => new WorkerFixture(backend).worker().processNext(1));
    },
    code: 'DECODING_DEFECT',
    names: ['default'],
  },
  DuplicateQueueModuleException: {
    by: () => {
      const imports = [1, 2].map(() => KinetisQueueModule.forRoot({ connections: { default: memory() } }));
      return thrownBy(() => application({ imports }));
    },
    code: 'DUPLICATE_QUEUE_MODULE',
    names: ['KinetisQueueModule'],
  },
  InvalidQueueArgumentException: {
    by: () => thrownBy(() => new WorkerFixture().queue.push(new LabelledJob(PAYLOAD), { delaySeconds: -1 })),
    code: 'INVALID_QUEUE_ARGUMENT',
    names: ['delaySeconds', '-1'],
  },
  JobDeclarationException: {
    by: () =>
      thrownBy(() => {
        class Urgent {}
        Job({ priority: 101 })(Urgent);
      }),
    code: 'JOB_DECLARATION',
    names: ['Urgent', 'priority'],
  },
  JobMiddlewareException: {
    by: async () => {
      const queue = KinetisQueueModule.forRoot({ connections: { default: sync() }, middleware: [Silent] });
      const app = await application({ imports: [queue], providers: [Silent, ...provideJobs(Note)] });
      return thrownBy(() => app.get(Queue).push(new Note(PAYLOAD)));
    },
    code: 'JOB_MIDDLEWARE',
    names: ['Silent', 'next()'],
  },
  JobReconstructionException: {
    by: async () => {
      const fixture = new WorkerFixture();
      await fixture.backend.store([stored({ secret: PAYLOAD })]);
      return failureOf(fixture, { schemaGraceSeconds: 0 });
    },
    code: 'JOB_RECONSTRUCTION',
    names: ['label'],
  },
  JobExpiredException: {
    by: async () => {
      let now = Date.now();
      const fixture = new WorkerFixture(Object.assign(new ScriptedBackend(), { [CLOCK]: () => now }));
      await fixture.push(PAYLOAD, { expiresInSeconds: 1 });
      now += 2_000;
      return failureOf(fixture);
    },
    code: 'JOB_EXPIRED',
    names: ['expiresInSeconds'],
  },
  JobTimeoutException: {
    by: async () => {
      const fixture = new WorkerFixture(new ScriptedBackend(), [Timed]);
      fixture.handler = ({ signal }) => (signal.aborted ? undefined : once(signal, 'abort'));
      await fixture.queue.push(new Timed(PAYLOAD));
      return failureOf(fixture);
    },
    code: 'JOB_TIMEOUT',
    names: ['0.01'],
  },
  LeaseLostException: {
    by: () => {
      const fixture = new WorkerFixture();
      fixture.backend.nextSettlements.push('stale');
      return abortedBy(fixture, (delivery) => thrownBy(() => delivery.extend({ seconds: 5 })));
    },
    code: 'LEASE_LOST',
    names: ['leaseSeconds'],
  },
  MalformedJobSettledException: {
    by: async () => {
      const fixture = new WorkerFixture();
      fixture.backend.extraItems.push(ScriptedBackend.malformedItem());
      return thrownBy(() => new QueueConsumer(fixture.queue).pop(1, ['default']));
    },
    code: 'MALFORMED_JOB_SETTLED',
    names: ['default'],
  },
  MalformedQueuedJobDataException: {
    by: async () => {
      const fixture = new WorkerFixture();
      await fixture.backend.store([{ ...newJob({ queue: 'default' }), body: `{"id":"${PAYLOAD}"}` }]);
      const [answer] = await fixture.connection.reserve(['default'], 1);
      return answer instanceof Error ? answer.cause : undefined;
    },
    code: 'MALFORMED_QUEUED_JOB_DATA',
    names: ['pushedAt'],
  },
  MaxAttemptsExceededException: {
    by: async () => {
      const fixture = new WorkerFixture();
      await fixture.backend.store([stored({ label: PAYLOAD, secret: PAYLOAD }, 9)]);
      return failureOf(fixture);
    },
    code: 'MAX_ATTEMPTS_EXCEEDED',
    names: ['4', '10'],
  },
  OutcomeUnknown: {
    // A healthy disk does not answer so: the error of one that does is translated.
    by: async () => {
      const failed = Object.assign(new Error('disk I/O error'), { code: 'SQLITE_IOERR_WRITE' });
      const { classify } = new SqliteDialect({ prefix: '', schema: null }, null);
      return translateError(new StatementFailed(classify(failed), failed), 'push()');
    },
    code: 'QUEUE_OUTCOME_UNKNOWN',
    names: ['push()', 'SQLITE_IOERR_WRITE'],
  },
  PushManyException: {
    by: async () => {
      const { backend, orm } = await migrated({ acquireTimeoutMs: 20 });
      const { default: queue } = queuesOver({ default: backend });
      const jobs = [new Note(PAYLOAD), new Note(PAYLOAD)];
      return orm.em.transactional(() => thrownBy(() => queue.pushMany(jobs)));
    },
    code: 'PUSH_MANY',
  },
  QueueConfigurationException: {
    by: () =>
      thrownBy(() => application({ imports: [KinetisQueueModule.forRoot({ connections: {} } as never)] })),
    code: 'QUEUE_CONFIGURATION',
    names: ['connections', 'default'],
  },
  QueueNotAdministrableException: {
    by: async () => {
      const queue = await syncQueue();
      return thrownBy(() => new QueueAdmin(queue));
    },
    code: 'QUEUE_NOT_ADMINISTRABLE',
    names: ['default', 'sync'],
  },
  QueueNotClearableException: {
    by: async () => {
      const queue = await syncQueue();
      return thrownBy(() => new ClearableQueue(queue));
    },
    code: 'QUEUE_NOT_CLEARABLE',
    names: ['default', 'sync'],
  },
  QueueNotConsumableException: {
    by: async () => {
      const queue = await syncQueue();
      return thrownBy(() => new QueueConsumer(queue));
    },
    code: 'QUEUE_NOT_CONSUMABLE',
    names: ['default', 'sync'],
  },
  QueueUnavailableException: {
    by: async () => {
      vi.doMock('@mikro-orm/core', () => {
        throw new Error('not installed');
      });
      return thrownBy(() => openBackend({}));
    },
    code: 'QUEUE_UNAVAILABLE',
    names: ['@mikro-orm/core'],
  },
  SchemaOutdatedException: {
    by: async () => {
      const { backend, orm } = await migrated();
      await orm.em.getConnection().execute('drop table kinetis_queue_jobs');
      return thrownBy(() => backend.reserve(['mail'], 1));
    },
    code: 'SCHEMA_OUTDATED',
    names: ['kinetis-queue migrate'],
  },
  ServerRefused: {
    by: async () => {
      const { backend, orm } = await migrated({ acquireTimeoutMs: 20 });
      const patient = await openBackend({ orm });
      await patient.store([newJob()]);
      const [item] = await patient.reserve(['mail'], 1);
      const ack = { operation: 'ack', receipt: item?.receipt, followUps: [] } as const;
      return errorOf(await orm.em.transactional(() => backend.settle([ack])));
    },
    code: 'QUEUE_SERVER_REFUSED',
  },
  StaleJobHandleException: {
    by: async () => {
      const { consumer, job } = await delivered(new WorkerFixture());
      await consumer.ack(job);
      return thrownBy(() => consumer.ack(job));
    },
    code: 'STALE_JOB_HANDLE',
    names: ['ack'],
  },
  TransactionRequiredException: {
    by: async () => {
      const { backend, orm } = await migrated({ acquireTimeoutMs: 20 });
      const { default: queue } = queuesOver({ default: backend });
      return orm.em.transactional(() => thrownBy(() => queue.push(new Note(PAYLOAD))));
    },
    code: 'TRANSACTION_REQUIRED',
    names: ['transaction'],
  },
  MissingEncryptionKeyException: {
    by: () => thrownBy(() => new Keyring().decrypt('result', encrypted('result'))),
    code: 'MISSING_ENCRYPTION_KEY',
    names: [...keyring.ids, 'encryption.keys'],
  },
  DecryptionFailedException: {
    by: () => thrownBy(() => keyring.decrypt('result', encrypted('another purpose'))),
    code: 'DECRYPTION_FAILED',
  },
  UnresolvableJobParameterException: {
    by: () => {
      const queue = KinetisQueueModule.forRoot({ connections: { default: memory() } });
      return thrownBy(() => application({ imports: [queue], providers: provideJobs(TakesText) }));
    },
    code: 'UNRESOLVABLE_JOB_PARAMETER',
    names: ['TakesText'],
  },
  UnserializableJobException: {
    by: () =>
      thrownBy(() =>
        queuesOver({ default: new ScriptedBackend() }).default.push(new Note({ [PAYLOAD]: 1n })),
      ),
    code: 'UNSERIALIZABLE_JOB',
    names: ['text', 'bigint'],
  },
};

/** Classes without a message of this library that a version without brokers could raise. */
const NOT_PROVOKED: Readonly<Partial<Record<ExceptionName, string>>> = {
  FailJobException: 'a handler throws it: its message is the application’s',
  DeferJobException:
    'a handler throws it: its message is the application’s, "the job asked to be deferred" without one',
  JobCrashedException: 'it needs a child process, which test/worker/isolation starts',
  PublishNotConfirmedException: 'no backend of this version publishes to a broker that confirms',
};

/** All but the abstract ones. */
const classes = new Map(
  Object.entries<{ readonly prototype: unknown }>(exceptions).filter(
    ([name, { prototype }]) =>
      prototype instanceof exceptions.QueueException && name !== 'QueueServerException',
  ),
);

test('every exception class is provoked here, or named with the reason why it cannot be', () => {
  const names = new Set([...classes.values()].map(({ name }) => name));
  expect(new Set([...Object.keys(PROVOKED), ...Object.keys(NOT_PROVOKED)])).toEqual(names);
});

test.each(['ConnectionFailed', 'OutcomeUnknown', 'ServerRefused'])(
  '%s has an alias with the usual suffix',
  (name) => {
    expect(classes.get(`${name}Exception`)).toBe(classes.get(name));
  },
);

test('no two exception classes share a code', () => {
  const codes = Object.values(PROVOKED).map(({ code }) => code);
  expect([...new Set(codes)]).toEqual(codes);
});

test.each(Object.entries(PROVOKED))(
  '%s has its code, names the facts and shows no payload',
  async (name, { by, code, names = [] }) => {
    const error = await by();
    expect(error).toBeInstanceOf(classes.get(name));
    expect(error).toMatchObject({ code });
    const { message } = error as Error;
    for (const fact of names) expect(message).toContain(fact);
    expect(message).not.toContain(PAYLOAD);
  },
);
