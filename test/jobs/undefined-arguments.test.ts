// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { decodeItem, newHeader } from '../../lib/contract/index.js';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  type BackendFactory,
  Job,
  KinetisQueueModule,
  memory,
  type NewJob,
  provideJobs,
  sync,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { jobDefinition, rebuildJob } from '../../lib/jobs/index.js';
import { drain, recordQueues, runJob } from '../../lib/testing.js';

let ran: unknown[] = [];
let stored: NewJob[] = [];

beforeEach(() => {
  ran = [];
  stored = [];
});

@Job()
class Remind {
  constructor(
    readonly text: string,
    readonly note?: string,
    readonly tries = 3,
  ) {}

  handle(): void {
    ran.push([this.text, this.note]);
  }
}

class Shipped {
  constructor(
    readonly order: number,
    readonly note?: string,
  ) {}
}

@Injectable()
class Listeners {
  @OnQueuedEvent('shipped')
  shipped(event: Shipped): void {
    ran.push(event);
  }

  @OnQueuedEvent('scanned', { types: [null, null, Object] })
  scanned(id: bigint, label: Buffer, row?: { at: Date }): void {
    ran.push([id, label, row]);
  }
}

/** The memory backend, which also notes every new job in `stored`. */
const watchedMemory: BackendFactory = async (context) => {
  const backend = await memory()(context);
  const [store, settle] = [backend.store.bind(backend), backend.settle.bind(backend)];
  backend.store = (jobs, ...rest) => (stored.push(...jobs), store(jobs, ...rest));
  backend.settle = (settlements, ...rest) => {
    stored.push(...settlements.flatMap((each) => (each.operation === 'ack' ? each.followUps : [])));
    return settle(settlements, ...rest);
  };
  return backend;
};

function application(backend: BackendFactory) {
  const queueModule = KinetisQueueModule.forRoot({ connections: { default: backend } });
  return Test.createTestingModule({
    imports: [queueModule, EventEmitterModule.forRoot(), KinetisQueueListenersModule],
    providers: [Listeners, ...provideJobs(Remind)],
  });
}

async function start(builder = application(watchedMemory)) {
  const app = await builder.compile();
  app.useLogger(false);
  await app.init();
  onTestFinished(() => app.close());
  return { app, queue: app.get(Queue), emitter: app.get(EventEmitter2) };
}

const versions = () => stored.map(({ header }) => header.v);

describe('the stored job', () => {
  it('has version 1 and no new field if no argument needs listing', async () => {
    const { queue } = await start();
    const id = await queue.push(Object.assign(new Remind('a', 'b'), { tries: undefined }));
    const { pushedAt } = JSON.parse(stored[0]!.body);
    expect(versions()).toEqual([1]);
    expect(stored[0]?.body).toBe(
      `{"id":"${id}","pushedAt":"${pushedAt}","class":"Remind","args":{"text":"a","note":"b"},` +
        '"maxAttempts":null,"metadata":{},"chain":[]}',
    );
  });

  it('lists an omitted argument outside args, and has version 2', async () => {
    const { app, queue } = await start();
    await queue.push(new Remind('a'));
    expect(versions()).toEqual([2]);
    const { args, undefinedArgs, requires } = JSON.parse(stored[0]!.body);
    expect([args, undefinedArgs, requires]).toEqual([{ text: 'a', tries: 3 }, ['note'], ['undefinedArgs']]);
    await drain(app);
    expect(ran).toEqual([['a', undefined]]);
  });

  it('has version 2 in a chain until no remaining job needs it', async () => {
    const { app, queue } = await start();
    await queue.chain([new Remind('a', 'x'), new Remind('b'), new Remind('c', 'x')]);
    await drain(app);
    expect(versions()).toEqual([2, 2, 1]);
    expect(ran).toEqual([
      ['a', 'x'],
      ['b', undefined],
      ['c', 'x'],
    ]);
    expect(Object.keys(JSON.parse(stored[2]!.body)).join()).toBe(
      'id,pushedAt,class,args,maxAttempts,metadata,chain',
    );
  });
});

describe('rebuilding', () => {
  const rebuild = (undefinedArgs: string[]) =>
    rebuildJob(jobDefinition(Remind), { args: { text: 'a' }, undefinedArgs });

  it('fails for an argument that is neither stored nor listed', () => {
    expect(() => rebuild(['other'])).toThrow(expect.objectContaining({ reason: 'missing-argument' }));
  });

  it('ignores a listed argument that the constructor no longer has', () => {
    expect(rebuild(['note', 'removed'])).toEqual(new Remind('a'));
  });
});

describe('decoding version 2', () => {
  function decode(fields: object) {
    const header = { ...newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null }), v: 2 };
    const job = { id: '0'.repeat(32), pushedAt: '2026-01-01T00:00:00Z', class: 'Remind', args: {} };
    const body = JSON.stringify({ ...job, maxAttempts: null, metadata: {}, chain: [], ...fields });
    return decodeItem({ queue: 'default', receipt: null, header, body, leaseSeconds: null }).kind;
  }

  it.each([
    [{ requires: ['undefinedArgs'], undefinedArgs: ['note'] }, 'job'],
    [{ requires: ['undefinedArgs', 'aFutureFeature'] }, 'newer'],
    [{ requires: ['aFutureFeature'], args: 'in another format' }, 'newer'],
    [{ requires: 'undefinedArgs' }, 'malformed'],
    [{ undefinedArgs: 'note' }, 'malformed'],
    [{ undefinedArgs: [1] }, 'malformed'],
  ])('%j gives %s', (fields, kind) => {
    expect(decode(fields)).toBe(kind);
  });
});

it('sync() runs a job and a chain with an omitted argument', async () => {
  const { queue } = await start(application(sync()));
  await queue.push(new Remind('a'));
  await queue.chain([new Remind('b', 'x'), new Remind('c')]);
  expect(ran).toEqual([
    ['a', undefined],
    ['b', 'x'],
    ['c', undefined],
  ]);
});

it('the test helpers match, rebuild and run a job with an omitted argument', async () => {
  const builder = application(memory());
  const queues = recordQueues(builder);
  const { app, queue } = await start(builder);
  await queue.chain([new Remind('a'), new Remind('b')]);
  queues.pushed(Remind, new Remind('a'));
  queues.pushed(Remind, { args: { text: 'a', note: undefined } });
  queues.chained([new Remind('a'), new Remind('b')]);
  expect(queues.pushed(Remind).jobs).toEqual([new Remind('a')]);
  await drain(app);
  expect(await runJob(app, new Remind('c'))).toMatchObject({ outcome: 'acked' });
  expect(ran).toEqual([
    ['a', undefined],
    ['b', undefined],
    ['c', undefined],
  ]);
});

describe('a queued listener', () => {
  it('gets an event whose constructor argument was omitted', async () => {
    const { app, emitter } = await start();
    await emitter.emitAsync('shipped', new Shipped(1));
    await emitter.emitAsync('shipped', new Shipped(2, 'fragile'));
    await drain(app);
    expect(versions()).toEqual([2, 1]);
    expect(JSON.parse(stored[0]!.body).undefinedArgs).toEqual(['payload.note']);
    expect(ran).toStrictEqual([new Shipped(1), new Shipped(2, 'fragile')]);
  });

  it('gets bigints, buffers and rows, and needs only version 1 for a missing value', async () => {
    const { app, emitter } = await start();
    const values = [1n, Buffer.from('x'), { at: new Date(5) }];
    await emitter.emitAsync('scanned', ...values);
    await emitter.emitAsync('scanned', 2n);
    await drain(app);
    expect(versions()).toEqual([1, 1]);
    expect(ran).toStrictEqual([values, [2n, undefined, undefined]]);
  });
});
