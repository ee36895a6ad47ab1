import { expect, onTestFinished, test } from 'vitest';
import { FlowProducer, Queue, Worker } from '../../lib/bullmq.js';
import { Store } from '../../lib/bullmq/store.js';
import {
  InvalidQueueArgumentException,
  memory,
  OutcomeUnknown,
  UnknownBatchException,
} from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { firedBy } from '../support/feature-fixture.js';
import { never, openSite } from '../support/site.js';
import { node } from './support/flow-scenarios.js';
import { ended } from './support/program.js';

const DAY = 24 * 3_600;
const TREE = node('p', [node('a'), node('b')]);

function closed<T extends { close(): unknown }>(closable: T): T {
  onTestFinished(async () => void (await closable.close()));
  return closable;
}

function open() {
  let skippedMs = 0;
  const options = { connection: memory({ clock: { now: () => Date.now() + skippedMs } }) };
  const queue = closed(new Queue('{mail}', options));
  return {
    queue,
    flows: closed(new FlowProducer(options)),
    batches: () => queue.withStore(({ client }) => client.admin.batches.counts()),
    async skip(seconds: number) {
      skippedMs += seconds * 1_000;
      await queue.withStore(({ connection }) => firedBy(connection));
    },
    async work(attempts: number, processor) {
      const worker = closed(new Worker('{mail}', processor, options));
      await ended(worker, attempts);
      await worker.close();
    },
  };
}

test('a tree that cannot be honoured throws before any tree is stored', async () => {
  const { queue, flows, batches } = open();
  await queue.add('a', {}, { jobId: 'taken' });
  for (const opts of [
    { lifo: true },
    { continueParentOnFailure: true },
    { deduplication: { id: 'a' } },
    { parent: { id: 'a', queue: 'bull:a' } },
    { repeat: { every: 1 } },
    { transaction: {} },
    { delay: 400 * DAY * 1_000 },
    ...['1', 'taken', 'q'].map((jobId) => ({ jobId })),
  ])
    await expect(flows.addBulk([TREE, node('q', [node('c', [], opts)])])).rejects.toThrow(
      InvalidQueueArgumentException,
    );
  expect([await queue.count(), (await batches()).running]).toEqual([1, 0]);
});

test('a tree waits for weeks, and is kept until its root is removed', async () => {
  const { flows, skip, work, batches } = open();
  const { job } = await flows.add({ ...TREE, opts: { removeOnComplete: true } });
  await skip(20 * DAY);
  await work(3, async ({ name }) => (name === 'p' ? Promise.reject(new Error('No.')) : name));
  await skip(2 * DAY);
  await job.retry();
  let values;
  await work(1, async (parent) => (values = await parent.getChildrenValues()));
  expect(values).toEqual({ 'bull:{mail}:a': 'a', 'bull:{mail}:b': 'b' });
  await skip(61);
  expect(Object.values(await batches())).toEqual([0, 0, 0, 0]);
});

test('a parent never sees an empty list in place of results that are gone', async () => {
  const { flows, skip, work } = open();
  const { job } = await flows.add({ ...TREE, opts: { removeOnComplete: 10 } });
  await work(3, async () => 1);
  await expect(job.retry('completed')).rejects.toThrow(InvalidQueueArgumentException);
  await skip(DAY);
  await expect(job.getChildrenValues()).rejects.toThrow(UnknownBatchException);
});

test.for(['crash', 'lost reply'])(
  'after a %s at any request, a tree is stored whole and once',
  async (fault) => {
    for (let at = 1, isHit = true; isHit; at += 1) {
      const site = await openSite();
      const ready = async () => (await site.servers.jobs.count('_mail_')).ready;
      const addIn = ({ queue }, tree) => {
        const store = new Store({ queue }, 'default');
        const withStore = (work) => work(store).catch(() => work(store));
        return Object.assign(closed(new FlowProducer({ connection: memory() })), { withStore }).add(tree);
      };
      let [requests, isAdded] = [0, false];
      const faulty = site.process((name, call) => {
        // Reading the backend's clock is not a request.
        if (name.startsWith('Symbol')) return call();
        const number = (requests += 1);
        if (fault === 'crash' && number >= at) return never;
        if (number !== at) return call();
        return call().then(() => Promise.reject(new OutcomeUnknown('The reply was lost.')));
      });
      void addIn(faulty, TREE).then(() => (isAdded = true));
      await waitFor('the end of the call', () => isAdded || (fault === 'crash' && requests >= at));
      isHit = requests >= at;
      await site.skip(6);
      expect(isAdded ? [2] : [0, 2], `request ${at}`).toContain(await ready());
      await addIn(site, TREE);
      expect(await ready(), `request ${at}`).toBe(2);
    }
  },
);
