import { expect, onTestFinished, test, vi } from 'vitest';
import { ConnectionFailed, connectQueue, OutcomeUnknown } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { deferred, waitFor } from '../support/eventually.js';
import { firedBy } from '../support/feature-fixture.js';
import { never, slow } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';
import { node } from './support/flow-scenarios.js';
import { ended } from './support/program.js';
import { openServer } from './support/server.js';

useVirtualTime();

const job = (name: string, children?: unknown[], opts = {}) => node(name, children, opts, 'mail');
const far = (ms: number) => slow(ms, (name) => !name.includes('Symbol'));

test.for([{}, { limiter: { max: 1, duration: 1_200 } }])(
  'each run of a scheduler has its id and count in a slow worker with %j',
  { tags: ['no-server'] },
  async (options) => {
    const [start, runs] = [await openServer(), [] as unknown[]];
    await start().queue().upsertJobScheduler('a', { every: 50, limit: 4 });
    const processor = async ({ id, opts }) => runs.push([id.slice(0, 9), opts.repeat?.count]);
    // The worker of another queue also fires the timers.
    start().worker(processor, { prefix: 'other' });
    await ended(start(far(60)).worker(processor, options), 4);
    expect(runs).toEqual([1, 2, 3, 4].map((count) => ['repeat:a:', count]));
  },
);

test('trees keep the order of their calls', { tags: ['no-server'] }, async () => {
  const process = (await openServer())(far(1));
  const flows = process.flows();
  await Promise.all(
    [job('p', [job('a')]), job('b', [], { jobId: undefined })].map((tree) => flows.add(tree)),
  );
  expect((await process.queue().getWaiting()).map(({ name }) => name)).toEqual(['a', 'b']);
});

test.for(['job', 'tree'])(
  'a tree that races with a %s for its id is stored or throws',
  { tags: ['no-server'] },
  async (rival) => {
    for (let ms = 0; ms < 100; ms += 5) {
      const start = await openServer();
      const [queue, flows] = [start().queue(), start().flows()];
      const addRival = () =>
        rival === 'tree'
          ? flows.add(job('p', [job('b')]))
          : queue.add('b', {}, { jobId: 'p', removeOnComplete: true, removeOnFail: true });
      const [{ status }] = await Promise.allSettled([
        start(far(10))
          .flows()
          .add(job('p', [job('a')])),
        sleep(ms).then(addRival),
      ]);
      expect(await queue.getWaiting()).toMatchObject([{ name: status === 'fulfilled' ? 'a' : 'b' }]);
    }
  },
);

test(
  'a child with removeOnComplete runs once if a repair pushes it again',
  { tags: ['no-server'] },
  async () => {
    const [process, runs] = [(await openServer())(), [] as string[]];
    const queue = process.queue();
    await process
      .flows()
      .add(job('p', [job('a', [], { removeOnComplete: true }), job('b', [], { delay: 500 })]));
    const { browser } = await queue.withStore((store) => store);
    const [copy] = (await browser.listJobs({ queue: 'mail', state: 'ready', limit: 1 })).jobs;
    const worker = process.worker(async ({ name }) => runs.push(name));
    await ended(worker, 1);
    await browser.store([{ ...copy, body: Buffer.from(copy.body).toString(), delaySeconds: 0 }]);
    await ended(worker, 2);
    expect(runs).toEqual(['a', 'b', 'p']);
    expect(await (await queue.getJob('p')).getChildrenValues()).toEqual({
      'bull:mail:a': 1,
      'bull:mail:b': 2,
    });
  },
);

test.for(['crash', 'lost reply'])(
  'after a %s at any request, a tree is stored whole and once',
  { tags: ['release'] },
  async (fault) => {
    const tree = job('p', [job('a'), job('b')]);
    for (let at = 1, isHit = true; isHit; at += 1) {
      const start = await openServer();
      let [requests, isAdded] = [0, false];
      const faulty = start((name, call) => {
        // Reading the backend's clock is not a request.
        if (name.includes('Symbol')) return call();
        const number = (requests += 1);
        if (fault === 'crash' && number >= at) return never;
        if (number !== at) return call();
        return call().then(() => Promise.reject(new OutcomeUnknown('The reply was lost.')));
      });
      void faulty
        .flows()
        .add(tree)
        .then(() => (isAdded = true));
      await waitFor('the end of the call', () => isAdded || (fault === 'crash' && requests >= at));
      isHit = requests >= at;
      const queue = start().queue();
      vi.advanceTimersByTime(6_000);
      await queue.withStore(({ connection }) => firedBy(connection));
      expect(isAdded ? [2] : [0, 2], `request ${at}`).toContain(await queue.getWaitingCount());
      await start().flows().add(tree);
      expect(await queue.getWaitingCount(), `request ${at}`).toBe(2);
    }
  },
);

test.for(['crash', 'lost reply'])(
  'after a %s at any request of remove(), a tree runs whole or not at all',
  { tags: ['release'] },
  async (fault) => {
    for (let at = 1, isHit = true; isHit; at += 1) {
      const [start, runs] = [await openServer(), [] as string[]];
      await start()
        .flows()
        .add(job('r', [job('p', [job('a')]), job('b')]));
      let [requests, isRemoved] = [0, false];
      const faulty = start((name, call) => {
        if (name.includes('Symbol')) return call();
        const number = (requests += 1);
        if (fault === 'crash' && number >= at) return never;
        return number === at
          ? call().then(() => Promise.reject(new OutcomeUnknown('The reply was lost.')))
          : call();
      });
      void faulty
        .queue()
        .remove('r')
        .then((answer) => (isRemoved = answer === 1));
      await waitFor('the end of the call', () => isRemoved || (fault === 'crash' && requests >= at));
      isHit = requests >= at;
      const [queue, worker] = [start().queue(), start().worker(async ({ name }) => runs.push(name))];
      await waitFor(
        'an empty queue',
        async () => (await queue.getJobCountByTypes('waiting-children', 'waiting', 'active')) === 0,
      );
      await worker.close();
      expect(isRemoved ? [0] : [0, 4], `request ${at}`).toContain(runs.length);
    }
  },
);

test(
  'a parent is released if its retried child fails again while its sibling ends',
  { tags: ['no-server'] },
  async () => {
    for (let ms = 0; ms < 200; ms += 20) {
      const start = await openServer();
      const children = [job('x', [], { ignoreDependencyOnFailure: true }), job('a', [], { delay: 600_000 })];
      const tree = await start(far(10)).flows().add(job('p', children));
      const worker = start().worker(
        async ({ name }) => name === 'p' || sleep(ms).then(() => Promise.reject(new Error('No.'))),
      );
      await ended(worker, 1);
      await start().queue().retryJobs();
      await Promise.all([ended(worker, 2), tree.children[1].job.remove()]);
      expect(await tree.job.getState()).toBe('completed');
      await worker.close();
    }
  },
);

test(
  'the waiting calls of a closed queue reject, although its connection stays open',
  { tags: ['no-server'] },
  async () => {
    const process = (await openServer())((name, call) =>
      name === 'pauseQueue' ? Promise.reject(new ConnectionFailed('Down.')) : call(),
    );
    process.flows();
    const queue = process.queue();
    let error;
    queue.pause().catch((thrown) => (error = thrown));
    await queue.close();
    await sleep(1_000);
    expect(error).toBeInstanceOf(ConnectionFailed);
  },
);

test('a worker applies removeOnFail after a short outage', { tags: ['no-server'] }, async () => {
  let failures = 0;
  const process = (await openServer())((name, call) =>
    name === 'forgetFailed' && (failures += 1) < 3 ? Promise.reject(new ConnectionFailed('Down.')) : call(),
  );
  await process.queue().add('a', {}, { removeOnFail: true });
  await ended(
    process.worker(() => Promise.reject(new Error('No.'))),
    1,
  );
  expect(await process.queue().getFailedCount()).toBe(0);
});

test(
  'drain() never leaves the parent of a tree that is added meanwhile without its child',
  { tags: ['no-server'] },
  async () => {
    for (let ms = 0; ms < 100; ms += 10) {
      const start = await openServer();
      await start().queue().add('a', {});
      const adding = sleep(ms).then(() =>
        start()
          .flows()
          .add(job('p', [job('c')])),
      );
      await Promise.all([start(far(10)).queue().drain(), adding]);
      expect(await start().queue().getJobState('p')).not.toBe('waiting');
    }
  },
);

test(
  'obliterate() stops a parent that is released, but not pushed yet',
  { tags: ['no-server'] },
  async () => {
    const [start, runs, mayPush] = [await openServer(), [] as string[], deferred()];
    let isPushing = false;
    await start()
      .flows()
      .add(job('p', [job('c')]));
    const slowPush = start((name, call) =>
      name === 'store' ? ((isPushing = true), mayPush.promise.then(call)) : call(),
    );
    const worker = slowPush.worker(async ({ name }) => runs.push(name));
    await waitFor('the release', () => isPushing);
    const queue = start().queue();
    await queue.obliterate({ force: true });
    mayPush.resolve();
    await queue.add('last', {}, { delay: 1_000 });
    await waitFor('the last job', () => runs.includes('last'));
    await worker.close();
    expect(runs).toEqual(['c', 'last']);
  },
);

test(
  'a job that starts while it is replaced is not reported as removed',
  { tags: ['no-server'] },
  async () => {
    for (let delay = 20; delay < 300; delay += 20) {
      const [start, seen] = [await openServer(), [] as string[]];
      const events = start()
        .events()
        .on('removed', () => seen.push('removed'));
      await events.waitUntilReady();
      const deduplication = { id: 'a', replace: true };
      await start().queue().add('first', {}, { delay, deduplication });
      const worker = start().worker(() => (seen.push('started'), never));
      await start(far(10)).queue().add('second', {}, { delay: 600_000, deduplication });
      await sleep(1_000);
      await Promise.all([events.close(), worker.close(true)]);
      expect(seen).toHaveLength(1);
    }
  },
);

test.for([{}, { removeOnComplete: true }])(
  'failed.flush() deletes the log of a job with %j',
  { tags: ['no-server'] },
  async (options) => {
    const process = (await openServer())();
    const queue = process.queue();
    const { id } = await queue.add('a', {}, options);
    const processor = (each) => each.log('private').then(() => Promise.reject(new Error('private')));
    await ended(process.worker(processor), 1);
    expect((await queue.getJobLogs(id)).logs).toEqual(['private']);
    const client = await connectQueue(process.connection);
    onTestFinished(() => client.close());
    expect(await client.admin.failed.flush()).toBe(1);
    expect(JSON.stringify([await queue.getJobLogs(id), await queue.getJob(id)])).not.toContain('private');
  },
);
