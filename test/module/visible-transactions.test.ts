// @module-tag no-server
import { EntitySchema, MikroORM, RequestContext } from '@mikro-orm/core';
import { Inject, Injectable, type Provider, Scope } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { describe, expect, it, onTestFinished } from 'vitest';
import { FlowProducer, Queue as BullQueue, QueueEvents } from '../../lib/bullmq.js';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import { connectQueue, Job, memory, provideJobs, Queue, QueueWorkers, sync } from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { deferred, eventually } from '../support/eventually.js';
import { openOrm, temporaryFile } from '../support/sql/files.js';
import { boot } from './support/boot.js';
import { bootShop, OPT_OUT, ROLLBACK, rolledBack, SHARING, Ship } from './support/joining.js';
import { createSchema, Transactional } from '../support/sql/mikro-orm.js';

const ship = (label: string) => new Ship(label);
const INVALID = { code: 'INVALID_QUEUE_ARGUMENT', message: expect.stringContaining(OPT_OUT) };

async function openDatabase(options: object = {}) {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  const orm = await openOrm(file, { ...SHARING, ...options });
  const transact = <T>(work: () => Promise<T>): Promise<T> => orm.em.transactional(work);
  const provided = { provide: MikroORM, useValue: orm };
  // With its own connection, the queue can write while a transaction that has not written is open.
  const own = () => sql({ connection: { driver: 'sqlite', file }, stateStore: true });
  return { orm, transact, provided, own };
}

async function open(providers: Provider[] = [], options: Parameters<typeof boot>[1] = {}) {
  const database = await openDatabase();
  return {
    ...database,
    ...(await bootShop({ default: database.own() }, [database.provided, ...providers], options)),
  };
}

/** Each stores jobs with this label. */
const PUSHES: Record<string, (queue: Queue, label: string, options?: object) => Promise<unknown>> = {
  'push()': (queue, label, options) => queue.push(ship(label), options),
  'pushMany()': (queue, label, options) => queue.pushMany([ship(label), ship(label)], options),
  'chain()': (queue, label, options) => queue.chain([ship(label), ship(label)], options),
  'batch()': (queue, label, options) => queue.batch([ship(label)], { ...options, onSuccess: ship(label) }),
  'flow()': (queue, label, options) =>
    queue.flow({ a: ship(label), b: { job: ship(label), after: ['a'] } }, options),
  'a tracked job': (queue, label, options) => queue.push(ship(label), { ...options, track: true }),
  'a unique key': (queue, label, options) => queue.push(ship(label), { ...options, uniqueKey: label }),
  'a replacement': (queue, label, options) =>
    queue.push(ship(label), { ...options, uniqueKey: label, onDuplicate: 'replace' }),
};

describe('a push in a transaction of MikroORM', () => {
  describe.for(['its own connection', "the ORM's connection", 'an outbox'])('on %s', (where) => {
    it.for(Object.keys(PUSHES))('%s commits and rolls back with it', async (kind) => {
      const { orm, transact, provided, own } = await openDatabase();
      const connections = {
        'its own connection': { default: own() },
        "the ORM's connection": { default: sql({ orm, stateStore: true }) },
        'an outbox': { default: memory({ outbox: 'db', stateStore: 'db' }), db: own() },
      }[where];
      const { queue, shipped } = await bootShop(
        connections,
        where === "the ORM's connection" ? [] : [provided],
      );

      await rolledBack(transact, () => PUSHES[kind](queue, 'declined'));
      await transact(() => PUSHES[kind](queue, 'paid'));

      expect(new Set(await shipped())).toEqual(new Set(['paid']));
    });
  });

  it.for(Object.keys(PUSHES))('%s survives the rollback with transaction: null', async (kind) => {
    const { queue, transact, shipped } = await open();
    await rolledBack(transact, () => PUSHES[kind](queue, 'audit', { transaction: null }));
    expect(await shipped()).toContain('audit');
  });

  it('rejects a call in which only some jobs opt out', async () => {
    const { queue, transact, shipped } = await open();
    const entries = [ship('in'), { job: ship('out'), transaction: null }];
    for (const call of ['pushMany', 'chain', 'batch'] as const)
      await expect(transact(() => queue[call](entries))).rejects.toMatchObject({ code: INVALID.code });
    expect(await shipped()).toEqual([]);
  });

  it('joins @Transactional(), and em.begin() in a request context', async () => {
    const { orm, queue, shipped } = await open();
    class Orders {
      readonly em = orm.em;

      @Transactional()
      async place(label: string): Promise<void> {
        await queue.push(ship(label));
        if (label === 'declined') throw ROLLBACK;
      }
    }
    await expect(new Orders().place('declined')).rejects.toBe(ROLLBACK);
    await new Orders().place('decorated');
    await RequestContext.create(orm.em, async () => {
      for (const end of ['rollback', 'commit'] as const) {
        await orm.em.begin();
        await queue.push(ship(end));
        await orm.em[end]();
      }
      await queue.push(ship('after'));
    });
    expect(await shipped()).toEqual(['after', 'commit', 'decorated']);
  });

  it('joins the transaction of a flush from an entity hook', async () => {
    const Order = new EntitySchema({ name: 'Order', properties: { id: { type: 'number', primary: true } } });
    const { orm, provided, own } = await openDatabase({ entities: [Order] });
    await createSchema(orm);
    const { queue, shipped } = await bootShop({ default: own() }, [provided]);
    orm.em.getEventManager().registerSubscriber({
      async afterCreate({ entity }) {
        await queue.push(ship(`order ${entity.id}`));
        if (entity.id === 1) throw ROLLBACK;
      },
    });
    const place = (id: number) =>
      RequestContext.create(orm.em, () => orm.em.persist(orm.em.create(Order, { id })).flush());

    await expect(place(1)).rejects.toBe(ROLLBACK);
    await place(2);

    expect(await shipped()).toEqual(['order 2']);
  });

  it('is undone by the rollback of its own savepoint only', async () => {
    const { queue, transact, shipped } = await open();
    await transact(async () => {
      void queue.push(ship('before'), { track: true });
      await rolledBack(transact, () => queue.push(ship('inner rollback')));
      await transact(() => queue.push(ship('inner commit')));
    });
    await rolledBack(transact, () => transact(() => queue.push(ship('outer rollback'))));
    expect(await shipped()).toEqual(['before', 'inner commit']);
  });

  it('stores the arguments as they were at the call', async () => {
    const { queue, transact, shipped } = await open();
    await transact(async () => {
      const job = ship('first');
      const pushing = queue.push(job);
      Object.assign(job, { label: 'changed' });
      await pushing;
    });
    expect(await shipped()).toEqual(['first']);
  });

  it('is stored once and whole if nothing awaits it before the commit', async () => {
    const { queue, transact, shipped } = await open();
    const { pushing } = await transact(async () => ({ pushing: queue.push(ship('a'), { track: true }) }));
    expect(await queue.job(await pushing).status()).toMatchObject({ state: 'waiting' });
    expect(await shipped()).toEqual(['a']);
  });

  it('is stored by itself if its transaction ends first', async () => {
    const { queue, transact, shipped } = await open();
    const ended = deferred();
    const pushes: Promise<unknown>[] = [];
    await rolledBack(transact, () => {
      pushes.push(
        queue.push(ship('not awaited')),
        ended.promise.then(() => queue.push(ship('late'))),
      );
    });
    ended.resolve();
    await Promise.all(pushes);
    expect(await shipped()).toEqual(['late', 'not awaited']);
  });

  it('joins with connectQueue(), if the backend was given the ORM', async () => {
    const { orm, transact } = await openDatabase();
    const { queue, close } = await connectQueue(sql({ orm }));
    onTestFinished(close);
    await rolledBack(transact, () => queue.push(ship('declined')));
    expect(await queue.size()).toBe(0);
  });

  it('joins in the factory of a provider, and leaves the scopes of other providers alone', async () => {
    const { transact, provided, own } = await openDatabase();
    const seeded = {
      provide: 'seeded',
      inject: [Queue, MikroORM],
      useFactory: (queue: Queue) => rolledBack(transact, () => queue.push(ship('declined'))),
    };
    @Injectable()
    class PerRequest {
      constructor(@Inject('request') readonly request: object) {}
    }
    const request = { provide: 'request', scope: Scope.REQUEST, inject: ['seeded'], useFactory: () => ({}) };
    const { app, shipped } = await bootShop({ default: own() }, [provided, seeded, request, PerRequest]);
    expect(await shipped()).toEqual([]);
    expect((await app.resolve(PerRequest)).request).toEqual({});
  });
});

describe('a push that does not join', () => {
  it('goes to another database, to a backend without an outbox, or to sync()', async () => {
    const { transact, provided, own } = await openDatabase();
    for (const backend of [(await openDatabase()).own(), memory(), sync()]) {
      const { queue, shipped } = await bootShop({ default: backend, db: own() }, [provided]);
      await rolledBack(transact, () => queue.push(ship('a')));
      expect(await shipped()).toEqual(['a']);
    }
  });

  it('is debounced', async () => {
    const { queue, transact } = await open();
    let id = '';
    await rolledBack(
      transact,
      async () => (id = await queue.push(ship('a'), { debounce: { key: 'a', seconds: 60 } })),
    );
    expect(await queue.job(id).status()).toMatchObject({ state: 'waiting' });
  });

  it('is recorded by recordQueues()', async () => {
    const { transact, provided } = await openDatabase();
    const { queue, queues } = await boot([provided]);
    await rolledBack(transact, () => queue.pushMany([ship('a')]));
    await queue.push(ship('b'), { transaction: null });
    expect(queues.pushed(Ship).jobs).toHaveLength(2);
  });

  it('comes from a job whose worker was started in the transaction', async () => {
    @Job({ inject: [Queue] })
    class Forward {
      handle(queue: Queue): Promise<string> {
        return queue.push(ship('forwarded'));
      }
    }
    const { app, queue, transact, labels } = await open(provideJobs(Forward));
    await queue.push(new Forward());
    await rolledBack(transact, async () => {
      await app.get(QueueWorkers).start();
      await eventually('the job that the job has pushed', () => labels.length > 0);
    });
  });
});

describe('a call that cannot be part of the open transaction', () => {
  it('throws if it waits for, or changes, a job or a batch of that transaction', async () => {
    const { queue, transact, shipped } = await open();
    const job = await transact(async () => {
      const own = queue.job(await queue.push(ship('job'), { track: true }));
      const batch = await queue.batch([ship('member')], { track: true });
      const calls = [
        () => own.result(),
        () => own.watch().next(),
        () => own.cancel(),
        () => own.reschedule({ delaySeconds: 1 }),
        () => transact(() => own.result()),
        () => queue.job(batch.ids[0]).result(),
        () => batch.wait(),
        () => batch.watch().next(),
        () => batch.seal(),
        () => batch.cancel(),
      ];
      for (const call of calls) await expect(call()).rejects.toMatchObject(INVALID);
      return own;
    });
    expect(await shipped()).toEqual(['job', 'member']);
    expect(await transact(() => job.result())).toBe('job');
  });

  it("throws for a batch's add(), unless it opts out", async () => {
    const { queue, transact, shipped } = await open();
    const batch = await queue.batch([], { open: true });
    await rolledBack(transact, async () => {
      await expect(batch.add([ship('declined')])).rejects.toMatchObject(INVALID);
      await batch.add([ship('audit')], { transaction: null });
    });
    expect(await shipped()).toEqual(['audit']);
  });

  it('does not advise the opt-out for a fault of the setup, which that would not cure', async () => {
    const file = await temporaryFile();
    const orm = await openOrm(file, SHARING);
    const { queue } = await bootShop({ default: sql({ orm }) }, []);
    for (const [options, code] of [
      [{}, 'SCHEMA_OUTDATED'],
      [{ track: true }, 'QUEUE_CONFIGURATION'],
    ] as const) {
      await expect(orm.em.transactional(() => queue.push(ship('a'), options))).rejects.toMatchObject({
        code,
        message: expect.not.stringContaining(OPT_OUT),
      });
    }
  });

  it('throws where an outbox rejects an explicit transaction too', async () => {
    const { transact, provided, own } = await openDatabase();
    const connections = { default: memory({ outbox: 'db', stateStore: true }), db: own() };
    const { queue, shipped } = await bootShop(connections, [provided]);
    const calls = [
      () => queue.batch([ship('a')]),
      () => queue.push(ship('b'), { uniqueKey: 'b', onDuplicate: 'join' }),
      () => queue.push(ship('c'), { uniqueKey: 'c', onDuplicate: 'replace' }),
    ];
    for (const call of calls) await expect(transact(call)).rejects.toMatchObject(INVALID);
    expect(await shipped()).toEqual([]);
  });
});

describe('a queued listener', () => {
  it('joins the transaction of emit(), unless it opts out', async () => {
    const heard: string[] = [];
    class Listeners {
      @OnQueuedEvent('placed')
      placed(label: string): void {
        heard.push(label);
      }

      @OnQueuedEvent('tried', { transaction: null })
      tried(label: string): void {
        heard.push(label);
      }
    }
    const imports = [EventEmitterModule.forRoot(), KinetisQueueListenersModule];
    const { app, transact, shipped } = await open([Listeners], { imports });
    const emitter = app.get(EventEmitter2);

    await rolledBack(transact, () => emitter.emit('placed', 'declined'));
    await rolledBack(transact, () => emitter.emitAsync('tried', 'audit'));
    await transact(async () => emitter.emit('placed', 'paid'));

    await shipped();
    expect(heard.toSorted()).toEqual(['audit', 'paid']);
  });
});

describe('the BullMQ classes on sql({ orm })', () => {
  async function openBull() {
    const database = await openDatabase();
    const connection = sql({ orm: database.orm });
    const mail = new BullQueue('mail', { connection });
    onTestFinished(() => mail.close());
    await mail.waitUntilReady();
    const names = async () => (await mail.getJobs()).map(({ name }) => name).toSorted();
    return { ...database, connection, mail, names };
  }

  it('join the transaction in add() and addBulk()', async () => {
    const { mail, transact, names } = await openBull();
    const add = (name: string) =>
      Promise.all([mail.add(name, {}, { jobId: name }), mail.addBulk([{ name, data: {} }])]);
    await rolledBack(transact, () => add('declined'));
    await transact(() => add('paid'));
    expect(await names()).toEqual(['paid', 'paid']);
  });

  it('reject deduplication, a flow, and a wait for a job of the transaction', async () => {
    const { mail, connection, transact, names } = await openBull();
    const [flows, events] = [new FlowProducer({ connection }), new QueueEvents('mail', { connection })];
    onTestFinished(() => Promise.all([flows.close(), events.close()]));
    await Promise.all([flows.waitUntilReady(), events.waitUntilReady()]);
    const calls = [
      () => mail.add('a', {}, { deduplication: { id: 'a' } }),
      () => flows.add({ name: 'b', queueName: 'mail' }),
      async () => (await mail.add('c', {})).waitUntilFinished(events),
    ];
    for (const call of calls) await expect(transact(call)).rejects.toThrow(OPT_OUT);
    expect(await names()).toEqual([]);
  });
});
