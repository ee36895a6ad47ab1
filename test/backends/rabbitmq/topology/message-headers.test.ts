// @module-tag no-server
// @module-tag property
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { type HeaderChanges, type JobHeader, newHeader } from '../../../../lib/contract/index.js';
import {
  carriedHeaders,
  headersWithId,
  messageIdOf,
  newHeaders,
  readHeader,
  returnedHeaders,
} from '../../../../lib/backends/rabbitmq/message.js';
import { overTheWire } from './over-the-wire.js';

const id = '0123456789abcdef0123456789abcdef';
const count = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER - 1 });
const header: fc.Arbitrary<JobHeader> = fc
  .record({
    v: fc.integer({ min: 1, max: 9 }),
    serial: count,
    attempts: count,
    deferrals: count,
    graceRounds: count,
    leaseSeconds: fc.option(fc.double({ min: 0.001, max: 1e9, noNaN: true })),
    priority: fc.integer({ min: -100, max: 100 }),
  })
  .map((fields) => ({ ...fields, rank: fields.priority, uniqueKey: null }));
const queueType = fc.constantFrom('classic' as const, 'quorum' as const);

it('a header survives encoding and decoding', async () => {
  await fc.assert(
    fc.property(header, queueType, (sent, type) => {
      expect(readHeader(overTheWire(newHeaders(sent)), type)).toEqual(sent);
    }),
  );
});

it('default values are not written as headers', () => {
  const sent = newHeader({ leaseSeconds: null, priority: 7, uniqueKey: null });
  expect(newHeaders(sent)).toEqual({ priority: 7 });
  expect(newHeaders({ ...sent, v: 2 })).toEqual({ v: 2, priority: 7 });
  expect(newHeaders({ ...sent, priority: 0 })).toBeUndefined();
});

it('the job id is read only from the message-id of a push', () => {
  expect(headersWithId(undefined, messageIdOf('token', id))).toEqual({ id });
  expect(headersWithId({ id: 'own', a: 1 }, messageIdOf('token', id))).toEqual({ id: 'own', a: 1 });
  for (const other of [messageIdOf('token', undefined), id, `x${id}.token`, 7, undefined]) {
    expect(headersWithId({ a: 1 }, other)).toEqual({ a: 1 });
  }
});

it.each([[undefined], [{}], [{ attempts: undefined }]])(
  'missing headers get the values of a new job: %j',
  (headers) => {
    const expected = newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null });
    expect(readHeader(headers, 'classic')).toEqual(expected);
  },
);

it('malformed values are passed on unchanged', () => {
  const odd = { attempts: '3', v: null, serial: -1, priority: { '!': 'timestamp', value: 1 } };
  expect(readHeader(odd, 'quorum')).toMatchObject({ ...odd, rank: odd.priority, deferrals: 0 });
  expect(readHeader('text', 'classic')).toBe(null);
  expect(readHeader(null, 'classic')).toBe(null);
});

it('reading accepts any value and ignores inherited properties', async () => {
  await fc.assert(
    fc.property(fc.anything(), queueType, (headers, type) => {
      readHeader(headers, type);
      returnedHeaders(headers, type, {});
    }),
  );
  expect(readHeader(Object.create({ attempts: 9 }), 'classic')).toMatchObject({ attempts: 0 });
});

it('counts the consumer timeouts of RabbitMQ 4.3 as attempts, and a crash only once', () => {
  expect(readHeader({ attempts: 1, 'x-acquired-count': 2 }, 'quorum')).toMatchObject({ attempts: 3 });
  expect(readHeader({ 'x-acquired-count': 3, 'x-delivery-count': 1 }, 'quorum')).toMatchObject({
    attempts: 3,
  });
});

it('the delivery count adds to attempts only on a quorum queue', () => {
  const headers = { attempts: 2, 'x-delivery-count': 3 };
  expect(readHeader(headers, 'quorum')).toMatchObject({ attempts: 5 });
  expect(readHeader(headers, 'classic')).toMatchObject({ attempts: 2 });
  expect(readHeader({ ...headers, attempts: 'two' }, 'quorum')).toMatchObject({ attempts: 'two' });
  expect(readHeader({ ...headers, 'x-delivery-count': 'three' }, 'quorum')).toMatchObject({ attempts: 2 });
});

const changes: fc.Arbitrary<Omit<HeaderChanges, 'rank'>> = fc.record(
  { attempts: count, deferrals: count, graceRounds: count },
  { requiredKeys: [] },
);

it('a requeued copy has the next serial and the changes, and nothing else differs', async () => {
  await fc.assert(
    fc.property(header, changes, queueType, (sent, wanted, type) => {
      const received = headersWithId(overTheWire(newHeaders(sent)), messageIdOf('token', id));
      const returned = overTheWire(returnedHeaders(received, type, wanted));
      expect(returned['id']).toBe(id);
      expect(readHeader(returned, type)).toEqual({ ...sent, ...wanted, serial: sent.serial + 1 });
    }),
  );
});

it('deliveries that the broker counted are kept when a job is requeued unchanged', () => {
  const returned = returnedHeaders({ attempts: 1, 'x-delivery-count': 2 }, 'quorum', {});
  expect(returned).toMatchObject({ attempts: 3 });
  expect(returned).not.toHaveProperty('x-delivery-count');
});

it('headers that newer code wrote survive a requeue', () => {
  const newer = { v: 2, shard: 'eu', nested: { a: [1] }, attempts: 1 };
  expect(returnedHeaders(newer, 'classic', {})).toMatchObject({ ...newer, serial: 1 });
});

it('the headers of the broker are not copied', () => {
  const received = {
    CC: ['other'],
    BCC: ['hidden'],
    bcc: ['hidden'],
    'x-death': [{ queue: 'q.delay.1s', reason: 'expired' }],
    'x-first-death-queue': 'q.delay.1s',
    'X-Delay': 5,
    'x-delivery-count': 1,
    ccy: 'EUR',
    tenant: 'a',
  };
  expect(carriedHeaders(received)).toEqual({ ccy: 'EUR', tenant: 'a' });
});

it('foreign headers that do not fit are dropped, and ours are kept', () => {
  const own = { id, ...newHeaders(newHeader({ leaseSeconds: 5, priority: 7, uniqueKey: null })) };
  const carried = carriedHeaders({ huge: 'x'.repeat(60_000), tenant: 'a', ...own });
  expect(carried).toEqual({ ...own, tenant: 'a' });
});

it('a long list of headers is cut to fit, with ours first', () => {
  const many = Object.fromEntries(Array.from({ length: 5_000 }, (_, n) => [`n${n}`, n]));
  const carried = carriedHeaders({ ...many, id, attempts: 3 });
  expect(carried).toMatchObject({ id, attempts: 3, n0: 0 });
  expect(JSON.stringify(carried).length).toBeLessThanOrEqual(16_384);
});
