// @module-tag no-server
// Nest closes its HTTP server between two of its shutdown hooks, and waits for the requests in flight.
import { once } from 'node:events';
import { Controller, Global, Inject, Module, Param, Post } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import { defineJob, KinetisQueueModule, memory, Queue, QueueConsumer } from '../../lib/index.js';
import { deferred } from '../support/eventually.js';
import { PLAIN } from '../support/feature-fixture.js';
import { LogLines } from '../support/log-lines.js';

const Invoice = defineJob('invoice', { track: true });

/** Each request stays in flight until the HTTP server has stopped listening. */
async function shutDownDuring(action: string) {
  const events: string[] = [];
  const arrived = deferred<void>();
  const draining = deferred<void>();

  @Controller()
  class Orders {
    constructor(
      @Inject(Queue) private readonly queue: Queue,
      @Inject(EventEmitter2) private readonly emitter: EventEmitter2,
    ) {}

    @Post(':action')
    async create(@Param('action') what: string) {
      const id = what === 'wait' ? await this.queue.push(new Invoice({})) : undefined;
      arrived.resolve();
      if (id !== undefined) return this.queue.job(id).result();
      if (what === 'pop') return new QueueConsumer(this.queue).pop(0, ['empty']);
      await draining.promise;
      return what === 'emit' ? this.emitter.emit('order.created') : this.queue.push(new Invoice({}));
    }
  }

  class Mails {
    @OnQueuedEvent('order.created')
    send() {}
  }

  @Global()
  @Module({})
  class GlobalDatabase {
    onApplicationShutdown = () => void events.push('database closed');
  }

  @Module({})
  class Database {
    onApplicationShutdown = () => void events.push('database closed');
  }

  const serverClosed = deferred<unknown>();
  const observed = async (context) => {
    const backend = await memory({ stateStore: true })(context);
    const [store, close] = [backend.store.bind(backend), backend.close.bind(backend)];
    return Object.assign(backend, PLAIN, {
      async store(...args: Parameters<typeof store>) {
        if (action === 'emit') await serverClosed.promise.then(() => new Promise(setImmediate));
        return store(...args).finally(() => events.push('stored'));
      },
      close: () => close().finally(() => events.push('queue closed')),
    });
  };
  const log = new LogLines();
  const module = await Test.createTestingModule({
    imports: [
      GlobalDatabase,
      Database,
      EventEmitterModule.forRoot(),
      KinetisQueueListenersModule,
      KinetisQueueModule.forRoot({ connections: { default: observed }, worker: false }),
    ],
    controllers: [Orders],
    providers: [Mails],
  })
    .setLogger(log)
    .compile();
  const app = module.createNestApplication();
  await app.listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  const server = app.getHttpServer();
  serverClosed.resolve(once(server, 'close'));
  const closeServer = server.close.bind(server);
  server.close = (...args: unknown[]) => (draining.resolve(), closeServer(...args));

  const response = fetch(`${await app.getUrl()}/${action}`, {
    method: 'POST',
    headers: { connection: 'close' },
  });
  await arrived.promise;
  await app.close();
  return { status: (await response).status, events };
}

test.each(['push', 'emit'])(
  'a request in flight can still %s, and the queue closes before any database',
  async (action) => {
    expect(await shutDownDuring(action)).toEqual({
      status: 201,
      events: ['stored', 'queue closed', 'database closed', 'database closed'],
    });
  },
);

test.each(['wait', 'pop'])(
  'a request that waits for a job does not hold up the shutdown (%s)',
  async (action) => {
    expect(await shutDownDuring(action)).toMatchObject({ status: 500 });
  },
);
