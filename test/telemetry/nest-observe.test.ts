// @module-tag no-server
// The real decorator of @nestjs/observe, which wraps every provider in a Proxy. Its module, which sends data, is not imported.
import { types } from 'node:util';
import { EntityManager, EntitySchema, MikroORM } from '@mikro-orm/sqlite';
import { BullModule, getQueueToken } from '@nestjs/bullmq';
import { Injectable, Scope } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { createObserveModule } from '@nestjs/observe';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import * as bullmq from '../../lib/bullmq.js';
import {
  defineJob,
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  Queue,
  QueueSchedules,
  runWorker,
  sync,
} from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { switchNestForTest } from '../bullmq/support/nest-switch.js';
import { LogLines } from '../support/log-lines.js';

const { ObserveInstrument: instrument } = createObserveModule();

const rootOf = (providers, backend, { imports = [], ...options } = {}) => ({
  module: class AppModule {},
  imports: [KinetisQueueModule.forRoot({ connections: { default: backend }, ...options }), ...imports],
  providers,
});

async function boot(providers, backend = sync(), options = {}) {
  const log = new LogLines();
  const app = await NestFactory.createApplicationContext(rootOf(providers, backend, options), {
    instrument,
    logger: log,
    abortOnError: false,
  });
  onTestFinished(() => app.close());
  app.enableShutdownHooks();
  return { app, log, queue: app.get(Queue) };
}

function jobWith(inject, run = () => undefined) {
  @Job({ inject })
  class Work {
    handle(...providers) {
      return run(...providers);
    }
  }
  return Work;
}

const handOut = (provide, from, scope = Scope.REQUEST) => ({
  provide,
  scope,
  inject: [from],
  useFactory: (given) => given,
});

describe('MikroORM', () => {
  const Account = new EntitySchema({
    name: 'Account',
    properties: { id: { type: 'number', primary: true }, plan: { type: 'string' } },
  });

  async function openOrm(options = {}) {
    const orm = await MikroORM.init({
      dbName: ':memory:',
      entities: [Account],
      schemaGenerator: { skipTables: [/^kinetis_queue_/] },
      ...options,
    });
    onTestFinished(() => orm.close(true));
    await orm.schema.create();
    await orm.em.fork().insert(Account, { id: 1, plan: 'free' });
    return orm;
  }

  test.each([
    { allowGlobalContext: false, providesOrm: true },
    { allowGlobalContext: true, providesOrm: true },
    { allowGlobalContext: true, providesOrm: false },
  ])('each job has a fresh context, with %j', async ({ providesOrm, ...options }) => {
    const orm = await openOrm(options);
    const plans = [];
    const Read = jobWith([EntityManager], async (em) =>
      plans.push((await em.findOneOrFail(Account, 1)).plan),
    );
    const { queue } = await boot([
      ...provideJobs(Read),
      { provide: EntityManager, useValue: orm.em },
      { provide: MikroORM, useValue: providesOrm && orm },
    ]);

    await queue.push(new Read());
    await orm.em.fork().nativeUpdate(Account, 1, { plan: 'paid' });
    await queue.push(new Read());

    expect(plans).toEqual(['free', 'paid']);
  });

  test('a push joins the transaction of the injected EntityManager', async () => {
    const orm = await openOrm();
    await migrateSqlQueue(orm);
    const Work = jobWith([]);
    const { app, queue } = await boot(
      [
        { provide: MikroORM, useValue: orm },
        { provide: EntityManager, useValue: orm.em },
      ],
      (context) => sql({ orm: context.resolve(MikroORM) })(context),
    );
    const em = app.get(EntityManager);
    const push = () => queue.push(new Work(), { transaction: em });

    await em.transactional(push);
    await expect(
      em.transactional(() => push().then(() => Promise.reject(new Error('undo')))),
    ).rejects.toThrow('undo');

    expect(await queue.size()).toBe(1);
  });

  test('a provider that throws when it is inspected does not affect jobs', async () => {
    const outsideRequest = new Proxy(
      {},
      { getOwnPropertyDescriptor: (_, key) => (key === 'em' ? expect.unreachable() : undefined) },
    );
    const run = vi.fn();
    const Work = jobWith([], run);
    const { queue } = await boot([...provideJobs(Work), { provide: 'USER', useValue: outsideRequest }]);

    await queue.push(new Work());

    expect(run).toHaveBeenCalledOnce();
  });
});

describe.each([false, true])('disposal, with frozen clients: %s', (isFrozen) => {
  function clients() {
    const closed = [];
    class Client {
      constructor(readonly name: string) {
        if (isFrozen) Object.freeze(this);
      }

      [Symbol.dispose]() {
        closed.push(this.name);
      }
    }
    return { Client, closed };
  }

  test('a singleton that request-scoped factories hand on stays open', async () => {
    const { Client, closed } = clients();
    const Work = jobWith(['SECOND']);
    const { queue } = await boot([
      ...provideJobs(Work),
      { provide: Client, useValue: new Client('shared') },
      handOut('FIRST', Client),
      handOut('SECOND', 'FIRST'),
    ]);

    await queue.push(new Work());

    expect(closed).toEqual([]);
  });

  test("a job's own client is closed once, under however many tokens", async () => {
    const { Client, closed } = clients();
    const Work = jobWith(['OWN', 'ALIAS', 'COPY']);
    const { queue } = await boot([
      ...provideJobs(Work),
      { provide: Client, useValue: new Client('shared') },
      { ...handOut('OWN', Client), useFactory: () => new Client('own') },
      { provide: 'ALIAS', useExisting: 'OWN' },
      handOut('COPY', 'OWN'),
    ]);

    await queue.push(new Work());

    expect(closed).toEqual(['own']);
  });
});

test('a handler with steps, a second token and a schedule runs without a warning', async () => {
  const Order = defineJob('order', { steps: true });
  class Orders {
    @JobHandler(Order)
    place(_, { steps }) {
      return steps.run('pay', () => 'paid');
    }
  }
  const { app, queue, log } = await boot(
    [
      Orders,
      handOut('ORDERS', Orders, Scope.DEFAULT),
      ...provideSchedules({ name: 'yearly', cron: '0 0 1 1 *', job: () => new Order() }),
    ],
    memory({ stateStore: true }),
    { worker: {} },
  );

  expect(await queue.job(await queue.push(new Order())).result()).toBe('paid');
  expect(await (await app.resolve(QueueSchedules)).get('yearly')).not.toBeNull();
  expect(log.warnings()).toEqual([]);
});

test('a queue of @nestjs/bullmq shares its backend with the other users of its connection', async () => {
  switchNestForTest();
  const connection = memory();
  const { app } = await boot([], sync(), {
    imports: [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'mail' })],
  });
  const outside = new bullmq.Queue('mail', { connection });
  onTestFinished(() => outside.close());

  await app.get(getQueueToken('mail')).add('welcome', {});

  expect(await outside.getWaitingCount()).toBe(1);
});

test('runWorker() instruments singletons and request-scoped providers', async () => {
  class Mailer {}
  @Injectable({ scope: Scope.REQUEST })
  class Session {}
  const seen = [];
  const Work = jobWith([Mailer, Session], (...providers) => seen.push(...providers.map(types.isProxy)));

  const code = await runWorker(rootOf([Mailer, Session, ...provideJobs(Work)], memory()), {
    instrument,
    logger: false,
    argv: ['--once'],
    env: {},
    exit: () => undefined,
    configure: (app) => app.get(Queue).push(new Work()),
  });

  expect({ code, seen }).toEqual({ code: 0, seen: [true, true] });
});
