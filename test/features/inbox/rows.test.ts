import { Injectable } from '@nestjs/common';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import Sqlite from 'better-sqlite3';
import * as v from 'valibot';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../../lib/event-emitter.js';
import {
  Arg,
  defineJob,
  Job,
  JobFailedPermanently,
  KinetisQueueModule,
  memory,
  OnJobEvent,
  provideJobs,
} from '../../../lib/index.js';
import { sql } from '../../../lib/sql.js';
import { drain } from '../../../lib/testing.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { openInbox } from './inbox-fixture.js';

const SECRET = 'hunter2';

class Address {
  city: string;
}

@Job({
  aliases: ['Bill'],
  queue: 'billing',
  priority: 5,
  maxAttempts: 4,
  backoff: 9,
  group: (job) => job.orderId,
})
class Invoice {
  constructor(
    readonly orderId: number,
    readonly currency: string = 'EUR',
  ) {}

  uniqueKey(): string {
    if (this.currency === SECRET) throw new Error(`Unknown currency ${this.currency}`);
    return `order-${this.orderId}`;
  }

  handle(): void {}
}

@Job()
class Shipment {
  constructor(
    @Arg(Date) readonly at: Date = null,
    @Arg(BigInt) readonly cents: bigint = null,
    @Arg(Buffer) readonly label: Buffer = null,
    @Arg(Address) readonly to: Address = null,
    @Arg(v.object({ kilos: v.number() })) readonly parcel: object = { kilos: 1 },
  ) {}
}

const Charge = defineJob('Charge', {
  schema: v.object({
    lines: v.optional(v.array(v.object({ cents: v.number() }))),
    amount: v.pipe(
      v.number(),
      v.transform((euros) => euros * 100),
    ),
  }),
});
const Note = defineJob('Note');
const Hook = defineJob('Hook', { sensitive: true });
const JOBS = [Invoice, Shipment, Charge, Note, Hook];
const NOON = new Date('2027-03-01T12:00:00.500Z');
const LAST = { name: 'Note', args: '"last"' };

describe('a row is stored exactly as the push of its job', { tags: ['no-server'] }, () => {
  it.for([
    ['defaults, a group and a key', { orderId: 1 }, new Invoice(1)],
    ['a byte order mark', '\uFEFF{"orderId": 1, "currency": "CHF"}\r\n', new Invoice(1, 'CHF')],
    ['bytes instead of text', Buffer.from('{"orderId": 1}'), new Invoice(1)],
    ['no arguments', null, new Shipment()],
    ['a time in UTC', { at: NOON }, new Shipment(NOON)],
    ['a time with an offset', { at: '2027-03-01T17:30:00.500000+05:30' }, new Shipment(NOON)],
    ['a time as PostgreSQL prints it', { at: '2027-03-01 04:00:00.5-08' }, new Shipment(NOON)],
    ['a tagged time without seconds', { at: { $date: '1970-01-01T00:01Z' } }, new Shipment(new Date(60_000))],
    ['a bigint as a number', { cents: 5 }, new Shipment(null, 5n)],
    ['a bigint as a string', { cents: '9007199254740993' }, new Shipment(null, 9_007_199_254_740_993n)],
    ['base64 in lines', { label: 'YWJj\nZA==' }, new Shipment(null, null, Buffer.from('abcd'))],
    [
      'a DTO',
      { to: { $instance: { city: 'Bern' } } },
      new Shipment(null, null, null, Object.assign(new Address(), { city: 'Bern' })),
    ],
    ['the input of a schema', { amount: 3 }, new Charge({ amount: 3 })],
    ['no data', null, new Note()],
    ['nested tags', '[{"$date": "2027-03-01T13:00:00.5+01:00"}, {"$bigint": 2}]', new Note([NOON, 2n])],
    ['data that looks like a tag', { $object: { $date: 'soon' } }, new Note({ $date: 'soon' })],
    [
      'data that looks like an envelope',
      { completed: {}, chain: [] },
      new Note({ completed: {}, chain: [] }),
    ],
  ])('with %s', async ([, args, job]) => {
    const inbox = await openInbox();
    await inbox.insert({ name: job instanceof Invoice ? 'Bill' : job.constructor.name, args });
    const { queue } = await inbox.work(JOBS, { queues: ['other'] });
    const takeStored = () =>
      inbox.query(`delete from kinetis_queue_jobs
        returning queue, state, v, priority, unique_key, json_remove(body, '$.id', '$.pushedAt')`);
    await inbox.emptied();
    const converted = await takeStored();
    await queue.push(job);
    expect(converted).toEqual(await takeStored());
  });
});

async function failureOf(row, worker = {}) {
  const inbox = await openInbox();
  await inbox.insert(row, LAST);
  const app = await inbox.work(JOBS, worker);
  const [failure] = await inbox.failed(app);
  await inbox.logged('job.failed');
  expect(await inbox.ran(1)).toEqual([new Note('last')]);
  expect(JSON.stringify([failure, inbox.logs])).not.toContain(SECRET);
  return failure;
}

describe('a bad row fails with the name of its field and no value', { tags: ['no-server'] }, () => {
  it.for([
    ['invalid JSON', 'args', { args: `{${SECRET}` }],
    ['empty text', 'args', { args: '' }],
    ['JSON that is nested too deeply', 'args', { args: '['.repeat(9_000) + ']'.repeat(9_000) }],
    ['a list of arguments', 'args', { name: 'Invoice', args: `["${SECRET}"]` }],
    ['data that is not the object of its schema', 'args', { name: 'Charge', args: `"${SECRET}"` }],
    ['a placeholder for a secret', 'data', { name: 'Hook', args: { token: '[encrypted]' } }],
    ['an invalid queue', 'queue', { queue: `${SECRET}!` }],
    ['a priority out of range', 'priority', { priority: 101 }],
    ['a priority that is not a number', 'priority', { priority: SECRET }],
    ['a long key', 'unique_key', { unique_key: SECRET.repeat(50) }],
    ['metadata that is not an object', 'metadata', { metadata: `"${SECRET}"` }],
    ['metadata that is not text', 'metadata', { metadata: { tenant: [SECRET] } }],
    ['internal metadata', 'metadata', { metadata: { bullmq: SECRET } }],
  ])('at once for %s', async ([, field, row]) => {
    expect(await failureOf({ name: 'Note', ...row })).toMatchObject({
      cause: 'fatal',
      message: expect.stringContaining(field),
    });
  });

  it.for([
    ['a wrong type', 'orderId', 'Invoice', { orderId: SECRET }],
    ['an integer that would be rounded', 'orderId', 'Invoice', '{"orderId":9007199254740993}'],
    ['a bad nested value', 'args.lines[0].file', 'Note', { lines: [{ file: { $buffer: SECRET } }] }],
    ['a bad value under a key that is data', 'args.{0}', 'Note', { [`${SECRET}@a.example`]: { $date: '' } }],
    ['a DTO that is not an object', 'args.to', 'Shipment', { to: SECRET }],
    ['an argument that its schema rejects', 'args.parcel.kilos', 'Shipment', { parcel: {} }],
    ['a missing field', 'orderId', 'Invoice', {}],
    ['an extra field', 'order_id', 'Invoice', { order_id: SECRET }],
    ['a key function that throws', 'uniqueKey', 'Invoice', { orderId: 1, currency: SECRET }],
    ['a time without a zone', 'args.at', 'Shipment', { at: '2027-03-01T12:00:00' }],
    ['a day that does not exist', 'args.at', 'Shipment', { at: '2027-02-30T12:00:00+01:00' }],
    ['a nested field that its schema rejects', 'args.lines[0].cents', 'Charge', { amount: 1, lines: [{}] }],
    ['data that its schema rejects', 'amount', 'Charge', { amount: SECRET }],
    ['arguments in the place of the name', 'name', { token: SECRET }, 'Invoice'],
  ])('after the grace for %s', async ([, field, name, args]) => {
    expect((await failureOf({ name, args }, { schemaGraceSeconds: 0 })).message).toContain(field);
  });
});

it('runs the steps of a job, whose key then drops a later row', { tags: ['no-server'] }, async () => {
  const inbox = await openInbox('sqlite', { stateStore: true });
  const Trial = defineJob('Trial', { steps: true });
  const app = await inbox.connect();
  app.handle(Trial, async (_, { steps }) => (await steps.waitFor('plan', { timeoutSeconds: 600 })).data);
  await app.workers.start();
  await inbox.insert({ name: 'Trial', unique_key: 'user-1' });
  const { id } = await inbox.logged('job.parked');
  await inbox.insert({ name: 'Trial', unique_key: 'user-1' });
  await inbox.emptied();
  expect(await app.queue.counts()).toMatchObject({ ready: 0, reserved: 0, parked: 1 });
  await app.queue.job(id).signal('plan', 'pro');
  expect(await app.queue.job(id).result()).toBe('pro');
});

it('counts the time in the inbox towards the expiry of a job', { tags: ['no-server'] }, async () => {
  const inbox = await openInbox();
  await inbox.insert({ name: 'LoginCode' }, { name: 'LoginCode', run_at: new Date().toISOString() });
  await inbox.query('update kinetis_queue_inbox set inserted_at = inserted_at - 3600000');
  const app = await inbox.work([defineJob('LoginCode', { expiresInSeconds: 600 })]);
  expect(await inbox.failed(app)).toMatchObject([{ error: 'JobExpiredException' }]);
  expect(await inbox.ran(1)).toHaveLength(1);
});

it.for([
  { unique_key: Buffer.of(255) },
  { unique_key: 'a\0b' },
  { run_at: 'soon' },
  { run_at: 60 },
  { retry_at: -1 },
])('SQLite rejects a value that a worker would misread: %j', { tags: ['no-server'] }, async (columns) => {
  const inbox = await openInbox();
  await expect(inbox.insert({ ...LAST, ...columns })).rejects.toMatchObject({
    code: 'SQLITE_CONSTRAINT_CHECK',
  });
});

it.for([true, false])(
  'a worker reads the table only with the option: %s',
  { tags: ['no-server'] },
  async (isOn) => {
    const inbox = await openInbox('sqlite', { inbox: isOn });
    const prepare = vi.spyOn(Sqlite.prototype, 'prepare');
    onTestFinished(() => prepare.mockRestore());
    const app = await inbox.work([Note]);
    await app.queue.push(new Note());
    await inbox.ran(1);
    await app.close();
    expect(prepare.mock.calls.some(([statement]) => statement.includes('kinetis_queue_inbox'))).toBe(isOn);
  },
);

it('fails a row that the heap cannot hold, without parsing it', { tags: ['no-server'] }, async () => {
  const inbox = await openInbox();
  // V8 reserves a thousand slots for each of these objects.
  await inbox.insert({ name: 'Note', args: `{"text": [${'{"1000":0},'.repeat(400_000)}0]}` }, LAST);
  const app = await inbox.work([Note]);
  expect(await inbox.failed(app)).toMatchObject([
    { class: 'Note', message: expect.stringContaining('heap') },
  ]);
  expect(await inbox.ran(1)).toEqual([new Note('last')]);
});

it('keeps its rows through an outage', { tags: ['no-server'] }, async () => {
  const inbox = await openInbox();
  await inbox.insert(LAST);
  // A worker does not start without the table, so the outage begins later.
  await inbox.work([Note]);
  await inbox.ran(1);
  await inbox.query('alter table kinetis_queue_inbox rename to elsewhere');
  await inbox.query('insert into elsewhere (name, args) values (?, ?)', [LAST.name, LAST.args]);
  await inbox.logged('inbox.failing');
  await inbox.query('alter table elsewhere rename to kinetis_queue_inbox');
  await inbox.logged('inbox.restored');
  expect(await inbox.ran(2)).toEqual([new Note('last'), new Note('last')]);
});

describe('with several connections', () => {
  it(
    'the workers of a broker convert rows, which reach it through its outbox',
    { tags: ['no-server'] },
    async () => {
      const inbox = await openInbox();
      const Local = defineJob('Local', { connection: 'db' });
      const Remote = defineJob('Remote', { connection: 'other' });
      const connections = { default: memory({ outbox: 'db' }), db: inbox.backend(), other: memory() };
      await inbox.insert(
        { name: 'Local' },
        { name: 'Remote' },
        { name: 'Local', queue: 'kinetis-outbox-default' },
        LAST,
      );
      await inbox.work([Note, Local, Remote], {}, connections);
      await inbox.ran(1);
      expect(inbox.runs[0].delivery.connection).toBe('default');
      const db = await inbox.connect();
      expect(await db.queue.size()).toBe(1);
      expect(await inbox.failed(db, 2)).toMatchObject([{ class: 'Remote' }, { class: 'Local' }]);
      expect(await inbox.logged('job.failed')).toMatchObject({ connection: 'db' });
    },
  );

  it('a row that its broker rejects fails alone', { tags: ['no-server'] }, async () => {
    const inbox = await openInbox();
    const checkJobs = (jobs) =>
      jobs.some(({ body }) => body.length > 1_000) ? new Error('Too large.') : null;
    const small = async (context) => Object.assign(await memory({ outbox: 'db' })(context), { checkJobs });
    await inbox.insert(LAST, { name: 'Note', args: { text: 'x'.repeat(1_000) } }, LAST);
    await inbox.work([Note], {}, { default: small, db: inbox.backend() });
    expect(await inbox.failed(await inbox.connect())).toHaveLength(1);
    expect(await inbox.ran(2)).toEqual([new Note('last'), new Note('last')]);
  });

  it(
    'a state store that does not respond holds up only the rows with a key',
    { tags: ['release'] },
    async () => {
      const inbox = await openInbox();
      const recovery = deferred();
      async function state(context) {
        const backend = await (await openInbox()).backend({ inbox: false })(context);
        const store = backend.stateStore();
        store.readDuring = (_, kind, names) => recovery.promise.then(() => store.read(kind, names));
        return backend;
      }
      await inbox.insert(
        ...Array.from({ length: 40 }, (_, key) => ({ name: 'Note', unique_key: `k${key}` })),
        LAST,
      );
      await inbox.work([Note], {}, { default: inbox.backend({ stateStore: 'state' }), state });
      expect(await inbox.ran(1)).toEqual([new Note('last')]);
      recovery.resolve();
      expect(await inbox.ran(41)).toHaveLength(41);
    },
  );

  it.for(['db', undefined])(
    'the workers of a broker warn only if they have no outbox: %s',
    { tags: ['no-server'] },
    async (outbox) => {
      const inbox = await openInbox();
      await inbox.work([Note], {}, { default: memory({ outbox }), db: inbox.backend() });
      expect(JSON.stringify(inbox.logs).includes('outbox')).toBe(outbox === undefined);
    },
  );

  it('a connection with an outbox cannot have an inbox', { tags: ['no-server'] }, () => {
    expect(() => sql({ url: 'sqlite:queue.sqlite', inbox: true, outbox: 'db' })).toThrow(
      expect.objectContaining({ code: 'QUEUE_CONFIGURATION' }),
    );
  });
});

describe('arguments that were encoded twice', { tags: ['no-server'] }, () => {
  const twice = (value) => JSON.stringify(JSON.stringify(value, null, 1));

  it('run as a string, with one warning for each class without a schema', async () => {
    const names = ['ShipOrder', 'PackBoxes', 'EncodedThrice', 'PlainText'];
    const jobs = [...names.map((name) => defineJob(name)), defineJob('WithSchema', { schema: v.string() })];
    const rows = [
      { name: 'ShipOrder', args: twice({ id: SECRET }) },
      { name: 'ShipOrder', args: twice({}) },
      { name: 'PackBoxes', args: twice([1, 2]) },
      { name: 'EncodedThrice', args: JSON.stringify(twice({ id: 1 })) },
      { name: 'WithSchema', args: twice({ id: 1 }) },
      ...['[urgent] Call [Ada]', '{name}', '[1] is a note', '42'].map((text) => ({
        name: 'PlainText',
        args: `"${text}"`,
      })),
    ];
    const inbox = await openInbox();
    await inbox.insert(...rows);
    await inbox.work(jobs);
    expect((await inbox.ran(rows.length)).map(({ data }) => data)).toEqual(
      rows.map(({ args }) => JSON.parse(args)),
    );
    const warnings = inbox.logs
      .map((entry) => JSON.stringify(entry))
      .filter((text) => text.includes('twice'));
    expect(warnings).toEqual(names.slice(0, 3).map((name) => expect.stringContaining(name)));
    expect(warnings.join()).not.toContain(SECRET);
  });

  it('fail with a hint if the schema rejects them', async () => {
    const inbox = await openInbox();
    await inbox.insert({ name: 'Ship', args: twice({ id: 1 }) });
    const app = await inbox.work([defineJob('Ship', { schema: v.object({ id: v.number() }) })]);
    expect(await inbox.failed(app)).toMatchObject([{ message: expect.stringContaining('twice') }]);
  });
});

describe('in a Nest application', { tags: ['no-server'] }, () => {
  @Injectable()
  class Listeners {
    readonly failures = [];
    readonly alert = deferred();

    @OnQueuedEvent('order.paid', { id: 'on-paid' })
    onPaid(): void {}

    @OnJobEvent(JobFailedPermanently)
    onFailed(event: JobFailedPermanently): Promise<void> {
      this.failures.push(event);
      return this.alert.promise;
    }
  }

  async function boot(options = {}) {
    const inbox = await openInbox();
    const app = await Test.createTestingModule({
      imports: [
        KinetisQueueModule.forRoot({ connections: { default: inbox.backend() }, ...options }),
        EventEmitterModule.forRoot(),
        KinetisQueueListenersModule,
      ],
      providers: [Listeners, ...provideJobs(Invoice)],
    }).compile();
    app.useLogger(false);
    onTestFinished(() => app.close());
    return { inbox, app: await app.init() };
  }

  it('a row cannot name the job of a queued listener, and its failure is an event that no row waits for', async () => {
    const { inbox, app } = await boot({ worker: true });
    await inbox.insert({ name: 'on-paid', args: { event: 'order.paid' } });
    const failure = await waitFor('the event', () => app.get(Listeners).failures[0]);
    expect(failure).toMatchObject({ class: 'on-paid', cause: 'fatal' });
    await inbox.insert({ name: 'Invoice', args: { orderId: 1 } });
    await inbox.emptied();
    app.get(Listeners).alert.resolve();
  });

  it('drain() runs the rows, and throws for a bad one', async () => {
    const { inbox, app } = await boot();
    await inbox.insert({ name: 'Invoice', args: { orderId: 1 } });
    expect(await drain(app)).toMatchObject([{ job: 'Invoice', outcome: 'acked' }]);
    await inbox.insert({ name: 'Typo', queue: 'mail' });
    await expect(drain(app)).rejects.toMatchObject({ reason: 'unknown-class' });
  });
});
