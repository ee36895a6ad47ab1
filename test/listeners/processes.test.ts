// @module-tag no-server
// @module-tag release
// Each test starts a web process and a worker.
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Queue } from '../../lib/api/index.js';
import { ProcessFixture } from '../support/processes/process-fixture.js';

const ORDERS = 20;
const LEASE_SECONDS = 600;

let fixture: ProcessFixture;
let queue: Queue;

beforeEach(async () => {
  fixture = new ProcessFixture();
  queue = await fixture.open(LEASE_SECONDS);
});

afterEach(() => fixture.close());

it('a web process that emits and closes at once leaves a job for each event, which a worker without emitter runs', async () => {
  const env = { ORDERS: String(ORDERS) };
  const web = fixture.startWorker('listeners-web', { leaseSeconds: LEASE_SECONDS, env });
  expect([await web.exit(), web.output.includes('ERROR')]).toEqual([0, false]);
  expect(await queue.counts('receipts')).toMatchObject({ ready: ORDERS });
  expect(fixture.history()).toEqual([]);

  const worker = fixture.startWorker('listeners-worker', {
    leaseSeconds: LEASE_SECONDS,
    env: { WITHOUT_EMITTER: '1' },
  });
  await fixture.seen('JobSucceeded', ORDERS);
  worker.signal('SIGTERM');
  expect(await worker.exit()).toBe(0);

  const heard = fixture.lines('heard');
  expect(heard.every(({ pid, rebuilt }) => pid === worker.pid && rebuilt === true)).toBe(true);
  expect(new Set(heard.map(({ n }) => n)).size).toBe(ORDERS);
  expect(heard.filter(({ n }) => n === 0).map(({ attempt }) => attempt)).toEqual([1, 2]);
  expect(heard.find(({ n }) => n === 1)?.['name']).toBe('order.invoiced');
  // Once an attempt, and never where it was emitted.
  expect(fixture.lines('made')).toHaveLength(ORDERS + 1);
  expect(fixture.lines('made', worker.pid)).toHaveLength(ORDERS + 1);
  expect(await queue.counts('receipts')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
  const remark = worker.output.split('\n').find((line) => line.includes('EventEmitter2'));
  expect(remark).toContain('"level":"debug"');
});

it('a worker with the same module as the web process calls each listener once, and pushes nothing', async () => {
  const env = { ORDERS: '3' };
  const worker = fixture.startWorker('listeners-worker', { leaseSeconds: LEASE_SECONDS });
  const web = fixture.startWorker('listeners-web', { leaseSeconds: LEASE_SECONDS, env });
  expect(await web.exit()).toBe(0);
  await fixture.seen('JobSucceeded', 3);
  worker.signal('SIGTERM');
  expect(await worker.exit()).toBe(0);
  expect(fixture.lines('heard', worker.pid)).toHaveLength(4);
  expect(fixture.lines('heard')).toHaveLength(4);
  expect(await queue.counts('receipts')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
});
