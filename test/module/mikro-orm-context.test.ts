// @module-tag no-server
import { AsyncLocalStorage } from 'node:async_hooks';
import {
  EntityManager,
  EntitySchema,
  FlushMode,
  MikroORM,
  type Options,
  RequestContext,
} from '@mikro-orm/sqlite';
import { Inject, Injectable, type Provider, Scope } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { NestFactory } from '@nestjs/core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  Job,
  type JobDelivery,
  JobFailedPermanently,
  KinetisQueueModule,
  memory,
  OnJobEvent,
  OnJobFailed,
  provideJobs,
  type QueueModuleOptions,
  sync,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { drain, runJob } from '../../lib/testing.js';
import { waitFor } from '../support/eventually.js';
import { start as startWorker } from './support/run.js';
import { CreateRequestContext, createSchema } from '../support/sql/mikro-orm.js';

const Account = new EntitySchema<{ id: number; plan: string }>({
  name: 'Account',
  properties: { id: { type: 'number', primary: true }, plan: { type: 'string' } },
});

async function openOrm(plan = 'free', options: Options = {}): Promise<MikroORM> {
  const orm = await MikroORM.init({
    dbName: ':memory:',
    entities: [Account],
    schemaGenerator: { skipTables: [/^kinetis_queue_/] },
    flushMode: FlushMode.COMMIT,
    ...options,
  });
  onTestFinished(() => orm.close(true));
  await createSchema(orm);
  await orm.em.fork().insert(Account, { id: 1, plan });
  return orm;
}

/** Returns the stored plan and changes it in the identity map only, which a fresh context does not see. */
async function touch(em: EntityManager): Promise<string> {
  const account = await em.findOneOrFail(Account, 1);
  const { plan } = account;
  account.plan = 'touched';
  return plan;
}

@Job({ inject: ['work', EntityManager] })
class Work {
  handle(work: (em: EntityManager) => unknown, em: EntityManager): unknown {
    return work(em);
  }

  @OnJobFailed({ inject: ['work', EntityManager] })
  async failed(_error: unknown, work: (em: EntityManager) => unknown, em: EntityManager): Promise<void> {
    await work(em);
  }
}

interface Setup extends QueueModuleOptions {
  readonly providers?: Provider[];
}

function moduleOf(orm: MikroORM, work: (em: EntityManager) => unknown, setup: Setup = {}) {
  const { providers = [], ...options } = setup;
  return {
    module: class AppModule {},
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory() }, ...options }),
      EventEmitterModule.forRoot(),
      KinetisQueueListenersModule,
    ],
    providers: [
      { provide: 'work', useValue: work },
      { provide: EntityManager, useValue: orm.em },
      ...providers,
      ...provideJobs(Work),
    ],
  };
}

async function start(...args: Parameters<typeof moduleOf>) {
  const app = await NestFactory.createApplicationContext(moduleOf(...args), {
    logger: false,
    abortOnError: false,
  });
  onTestFinished(() => app.close());
  return { app, queue: app.get(Queue) };
}

/** Runs two jobs, one after the other, and returns what `read` gave each. */
async function readTwice(orm: MikroORM, read: (em: EntityManager) => Promise<unknown>, setup?: Setup) {
  const seen: unknown[] = [];
  const { app, queue } = await start(orm, async (em) => seen.push(await read(em)), setup);
  await queue.push(new Work());
  await drain(app);
  await runJob(app, new Work());
  return seen;
}

describe('a delivery has a fresh MikroORM context', () => {
  const storage = new AsyncLocalStorage<EntityManager>();

  it.each<[string, Options]>([
    ['by default', {}],
    ['with allowGlobalContext', { allowGlobalContext: true }],
    ['with a custom context option', { context: () => storage.getStore() }],
  ])('%s', async (_name, options) => {
    expect(await readTwice(await openOrm('free', options), touch)).toEqual(['free', 'free']);
  });

  it.each(['in-app', 'standalone'])('among concurrent jobs of the %s worker', async (kind) => {
    const orm = await openOrm();
    const seen: string[] = [];
    const work = async (em: EntityManager) => {
      seen.push(await touch(em));
      await waitFor('both jobs to run', () => seen.length >= 2);
      seen.push(await touch(em));
    };
    if (kind === 'in-app') {
      const { queue } = await start(orm, work, { worker: { concurrency: 2 } });
      await queue.pushMany([new Work(), new Work()]);
    } else {
      await startWorker(moduleOf(orm, work), ['--concurrency=2', '--max-jobs=2'], async (app) => {
        await app.get(Queue).pushMany([new Work(), new Work()]);
      }).ended;
    }
    await waitFor('both jobs to end', () => seen.length === 4);
    expect(seen).toEqual(['free', 'free', 'touched', 'touched']);
  });

  it.each(['reports', 'default'])('for a second instance with the contextName "%s"', async (contextName) => {
    const other = await openOrm('other', { contextName });
    const providers = [{ provide: 'other', useValue: other }];
    const read = async (em: EntityManager) => `${await touch(em)} ${await touch(other.em)}`;
    expect(await readTwice(await openOrm(), read, { providers })).toEqual(['free other', 'free other']);
  });

  it('that does not redirect an instance which is not a provider, such as that of a tenant', async () => {
    const tenant = await openOrm('tenant');
    expect(await readTwice(await openOrm(), () => touch(tenant.em.fork()))).toEqual(['tenant', 'tenant']);
  });

  it('that a request-scoped EntityManager shares with singletons', async () => {
    const orm = await openOrm();
    const providers = [
      { provide: MikroORM, useValue: orm },
      { provide: EntityManager, scope: Scope.REQUEST, useFactory: () => orm.em.fork({ useContext: true }) },
    ];
    const read = async (em: EntityManager) => `${await touch(em)} ${await touch(orm.em)}`;
    expect(await readTwice(orm, read, { providers })).toEqual(['free touched', 'free touched']);
  });

  it('that its middleware, listeners and failure hook share, also for a queued listener', async () => {
    const seen: string[] = [];
    @Injectable()
    class Observer {
      constructor(@Inject(EntityManager) readonly em: EntityManager) {}

      async use(_delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
        seen.push(`middleware ${await touch(this.em)}`);
        return next();
      }

      @OnJobEvent(JobFailedPermanently)
      async failed(): Promise<void> {
        seen.push(`event ${await touch(this.em)}`);
      }

      @OnQueuedEvent('ping')
      async ping(): Promise<void> {
        seen.push(`listener ${await touch(this.em)}`);
      }
    }
    const work = async (em: EntityManager) => {
      seen.push(`job ${await touch(em)}`);
      throw new Error('The job fails.');
    };
    const { app, queue } = await start(await openOrm(), work, {
      providers: [Observer],
      middleware: [Observer],
    });
    await queue.push(new Work());
    await app.get(EventEmitter2).emitAsync('ping');
    await drain(app);
    expect(seen.slice(0, 4).toSorted()).toEqual([
      'event touched',
      'job touched',
      'job touched',
      'middleware free',
    ]);
    expect(seen.slice(4)).toEqual(['middleware free', 'listener touched']);
  });

  it('that gives way to a context which the application opens', async () => {
    const orm = await openOrm();
    class Service {
      @CreateRequestContext(() => orm)
      async read(): Promise<string> {
        return touch(orm.em);
      }
    }
    const read = async (em: EntityManager) => [
      await touch(em),
      await new Service().read(),
      RequestContext.create(em, () => em.getContext() === RequestContext.getEntityManager()),
    ];
    expect((await readTwice(orm, read))[1]).toEqual(['free', 'free', true]);
  });

  it('whose transactions a push can join', async () => {
    const orm = await openOrm();
    await migrateSqlQueue(orm);
    const work = async (em: EntityManager) => {
      for (const end of ['commit', 'rollback'] as const) {
        await em.begin();
        await queue.pushMany([{ job: new Work(), transaction: em }], { queue: end });
        await em[end]();
      }
    };
    const { app, queue } = await start(orm, work, { connections: { default: sql({ orm }) } });
    expect(await runJob(app, new Work())).toMatchObject({ outcome: 'acked' });
    expect([await queue.size('commit'), await queue.size('rollback')]).toEqual([1, 0]);
  });
});

it('leaves the global context forbidden outside a delivery, and tolerates providers that throw', async () => {
  const orm = await openOrm();
  const unreadable = {
    get em(): never {
      throw new Error('There is no request.');
    },
  };
  await readTwice(orm, touch, { providers: [{ provide: 'unreadable', useFactory: () => unreadable }] });
  await expect(touch(orm.em)).rejects.toThrow(/global/);
});

describe('a job on sync()', () => {
  const setup = { connections: { default: sync() } };

  it('shares no entities with its caller or with the previous step of its chain', async () => {
    const orm = await openOrm();
    const seen: string[] = [];
    const { queue } = await start(orm, async (em) => seen.push(await touch(em)), setup);
    await RequestContext.create(orm.em, async () => {
      await touch(orm.em);
      await queue.chain([new Work(), new Work()]);
      seen.push(await touch(orm.em));
    });
    await queue.push(new Work());
    expect(seen).toEqual(['free', 'free', 'touched', 'free']);
  });

  it('runs inside the open transaction of its caller', async () => {
    const orm = await openOrm();
    const inTransaction: boolean[] = [];
    const { queue } = await start(orm, (em) => inTransaction.push(em.isInTransaction()), setup);
    await orm.em.transactional(() => queue.push(new Work()));
    await RequestContext.create(orm.em, async () => {
      await orm.em.begin();
      await queue.push(new Work());
      await orm.em.rollback();
    });
    expect(inTransaction).toEqual([true, true]);
  });
});

it('joins a transaction of the global EntityManager in a test helper, but never in a worker', async () => {
  const orm = await openOrm('free', { allowGlobalContext: true });
  const inTransaction: boolean[] = [];
  const { app, queue } = await start(orm, (em) => inTransaction.push(em.isInTransaction()), { worker: {} });
  await orm.em.begin();
  await runJob(app, new Work());
  await queue.push(new Work());
  await waitFor('the worker to run the job', () => inTransaction.length === 2);
  await orm.em.rollback();
  expect(inTransaction).toEqual([true, false]);
});
