// Every way in which a lazy job (ADR 0094) is pushed and acked must leave its status.
import { describe, expect, it, type TestContext } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { connectQueue, defineJob, Job } from '../../../lib/index.js';
import { KEY, keyed, reveals, SECRET } from '../../encryption/support.js';
import { waitFor } from '../../support/eventually.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { describeWithLazyJobs, LazyQueue, PlainJob, WITH_RECORD } from '../../support/lazy-jobs.js';
import {
  backend,
  describeWithPayments,
  expireLeases,
  orm,
  pay,
  payments,
  rollBack,
} from '../../support/sql/payments.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

/** The class of a producer that does not know which argument is sensitive. */
@Job({ name: 'LabelledJob', track: true })
class UnmarkedJob {
  constructor(
    readonly label: string,
    readonly secret: string,
  ) {}

  handle(): void {}
}

const resultsOf = ({ producer }: LazyQueue, ids: readonly string[]) =>
  Promise.all(ids.map(async (id) => (await producer.queue.job(id).status())?.result));
const labelsUpTo = (length: number) => Array.from({ length }, (_, index) => String(index));

describeWithLazyJobs('the ack of a lazy job', (open) => {
  it.for([
    { workers: 1, concurrency: 1, count: 10 },
    { workers: 1, concurrency: 10, count: 40 },
    { workers: 1, concurrency: 100, count: 150 },
    { workers: 10, concurrency: 3, count: 60 },
  ])('keeps each outcome with $workers workers of concurrency $concurrency', async (run, context) => {
    const queue = open(context);
    const ids = await queue.pushMany(run.count);
    const workers = labelsUpTo(run.workers).map(() =>
      queue.start((_, { label }) => label, { concurrency: run.concurrency }),
    );
    await queue.drained();
    expect(await resultsOf(queue, ids)).toEqual(labelsUpTo(run.count));
    expect(new Set(await queue.homesOf(ids))).toEqual(new Set(['outcome']));
    expect(workers.flatMap(({ begun }) => begun)).toHaveLength(run.count);
    expect(await queue.admin.history.counts(queue.name)).toMatchObject({ succeeded: run.count });
  });

  it('keeps each status among keyed, untracked and recorded jobs of two queues', async (context) => {
    const [queue, other] = [open(context), open(context)];
    const kinds = [{}, { uniqueKey: '' }, { track: false }, WITH_RECORD, { queue: other.name }];
    const entries = labelsUpTo(100).map((label, index) => {
      const kind = kinds[index % 5];
      return { job: new PlainJob(label), ...kind, ...(index % 5 === 1 && { uniqueKey: label }) };
    });
    const push = ({ job, ...options }: (typeof entries)[number]) =>
      queue.producer.queue.push(job, { queue: queue.name, ...options });
    const ids = [
      ...(await Promise.all(entries.slice(0, 50).map(push))),
      ...(await queue.producer.queue.pushMany(entries.slice(50), { queue: queue.name })),
    ] as string[];
    const each = (values: string[]) => ids.map((_, index) => values[index % 5]);
    expect(await queue.homesOf(ids)).toEqual(each(['', 'record', '', 'record', '']));
    queue.start((_, { label }) => label, { concurrency: 7, queues: [queue.name, other.name] });
    await Promise.all([queue.drained(), other.drained()]);
    expect(await resultsOf(queue, ids)).toEqual(
      labelsUpTo(100).map((label) => (+label % 5 === 2 ? undefined : label)),
    );
    expect(await queue.homesOf(ids)).toEqual(each(['outcome', 'record', '', 'record', 'outcome']));
  });

  it.concurrent('follows a reserve that claims records only while jobs have them', async (context) => {
    const queue = open(context);
    const worker = queue.process();
    const claimsRecords: boolean[] = [];
    worker.intercept = async (name, call, [, , options]) => {
      const reply = await call();
      if (name === 'reserve' && (reply as unknown[]).length > 0)
        claimsRecords.push(Boolean(Object(options).claim));
      return reply;
    };
    await queue.pushMany(2);
    const ids = await queue.pushMany(2, WITH_RECORD);
    await queue.pushMany(20);
    queue.start(undefined, { concurrency: 1, prefetch: 0 }, worker);
    await queue.drained();
    expect([claimsRecords[1], claimsRecords[3], claimsRecords.at(-1)]).toEqual([false, true, false]);
    expect(await queue.homesOf(ids)).toEqual(['record', 'record']);
    expect(await queue.admin.history.counts(queue.name)).toMatchObject({ succeeded: 24 });
  });

  it.concurrent('stores an outcome in a worker that prefetches', async (context) => {
    const queue = open(context);
    const ids = await queue.pushMany(30);
    queue.start((_, { label }) => label, { concurrency: 3, prefetch: 20 });
    await queue.drained();
    expect(await resultsOf(queue, ids)).toEqual(labelsUpTo(30));
    // A job gets a record if the machine holds up its start.
    expect(await queue.homesOf(ids)).toContain('outcome');
    expect(await queue.homesOf(ids)).not.toContain('record and outcome');
  });

  it.concurrent('is replaced by a record if the job runs for long', async (context) => {
    const queue = open(context);
    const job = await queue.push();
    queue.start(() => waitFor('the record', () => queue.hasRecord(job.id)).then(() => 'done'));
    expect(await job.result()).toBe('done');
    expect(await queue.homeOf(job.id)).toBe('record');
  });

  it.concurrent('keeps the statuses of a chunk, without its cancelled job', async (context) => {
    const queue = open(context);
    const client = await connectQueue(() => queue.borrowedBackend, { logger: false });
    context.onTestFinished(() => client.close());
    const Index = defineJob<{ n: number }>('index', { queue: queue.name, track: true });
    const handled: number[] = [];
    client.handle(Index, (jobs) => void handled.push(...jobs.map(({ data }) => data.n)), {
      chunk: { size: 3, waitSeconds: 0.05 },
    });
    const ids = (await client.queue.pushMany([0, 1, 2, 3].map((n) => new Index({ n })))) as string[];
    expect(await queue.homesOf(ids)).toEqual(['', '', '', '']);
    const { reached, resume } = queue.producer.stall('reserve', 'after');
    await client.workers.start();
    await reached;
    expect(await queue.process().admin.cancel(ids[0]!)).toBe(true);
    resume();
    await queue.drained();
    expect(handled.sort()).toEqual([1, 2, 3]);
    expect(await queue.admin.history.counts(queue.name)).toMatchObject({ succeeded: 3 });
  });

  it.concurrent.for(['reply', 'request'])('is repeated after its %s was lost', async (lost, context) => {
    const queue = open(context);
    const [job, worker] = [await queue.push(), queue.process()];
    let isLost = true;
    worker.intercept = async (name, call) => {
      if (name !== 'settle' || !isLost) return call();
      isLost = false;
      if (lost === 'reply') await call();
      return [{ status: 'unknown', error: new ConnectionFailed('No reply.') }];
    };
    await queue.runNext(() => 'done', worker);
    expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1, result: 'done' });
    expect(await queue.homeOf(job.id)).toBe('outcome');
    expect(worker.logged('job.succeeded')).toHaveLength(1);
  });

  it.concurrent('keeps any result exactly', async (context) => {
    const queue = open(context);
    const results = [
      '\0',
      'a\x1eb',
      '😀',
      '\\u0000',
      'é'.repeat(100_000),
      null,
      0,
      '',
      new Date(5),
      7n,
      undefined,
    ];
    for (const concurrency of [1, results.length]) {
      const ids = await queue.pushMany(results.length);
      const worker = queue.start((_, { label }) => results[+label], { concurrency });
      expect(await Promise.all(ids.map((id) => queue.producer.queue.job(id).result()))).toEqual(results);
      expect(new Set(await queue.homesOf(ids))).toEqual(new Set(['outcome']));
      await worker.stop();
    }
  });

  it.concurrent('says why a result could not be stored', async (context) => {
    const queue = open(context);
    const job = await queue.push();
    await queue.runNext(() => NaN);
    await expect(job.result()).rejects.toMatchObject({ code: 'UNSERIALIZABLE_RESULT' });
    expect(await queue.homeOf(job.id)).toBe('outcome');
  });

  it.concurrent('stores no secret if there is an encryption key', async (context) => {
    const queue = open(context, keyed(KEY));
    const job = await queue.push(new LabelledJob('a', SECRET), { track: { args: true } });
    const stored = async () => JSON.stringify(await queue.backend.outcomes.find([job.id]));
    const worker = queue.process();
    const { finish } = await queue.begin(worker);
    expect(JSON.stringify(await job.details())).not.toContain(SECRET);
    await finish({ url: `/?token=${SECRET}` });
    expect(await queue.homeOf(job.id)).toBe('outcome');
    expect(reveals(await stored(), SECRET)).toBe(false);
    expect(await job.details()).toMatchObject({
      result: { url: '/?token=[redacted]' },
      args: { secret: SECRET },
    });
    expect(await job.result()).toEqual({ url: `/?token=${SECRET}` });
    const keyless = queue.process({ encryption: undefined }).queue.job(job.id);
    expect(JSON.stringify(await keyless.details())).not.toContain(SECRET);
  });
});

describe('a tracked job', { tags: ['no-server'] }, () => {
  const open = (context: TestContext) => memoryServers().then(({ jobs }) => new LazyQueue(jobs, context));

  it.for([{ metadata: { url: `/?token=${SECRET}` } }, { group: SECRET }])(
    'with a sensitive argument hides it in %j from a reader without its class',
    async (options, context) => {
      const queue = await open(context);
      const job = new LabelledJob('a', SECRET);
      const id = (await queue.producer.queue.push(job, {
        queue: queue.name,
        track: true,
        ...options,
      })) as string;
      const reader = queue.process({}, []).queue.job(id);
      expect(JSON.stringify(await reader.details())).toContain('[redacted]');
      await queue.runNext();
      expect(JSON.stringify(await reader.details())).not.toContain(SECRET);
    },
  );

  it('has an outcome without the secrets that only the class of its worker marks', async (context) => {
    const queue = await open(context);
    const options = { metadata: { url: `/?token=${SECRET}` }, group: SECRET };
    const job = await queue.push(new UnmarkedJob('a', SECRET), options);
    await queue.runNext(() => `sent ${SECRET}`);
    expect(await queue.homeOf(job.id)).toBe('outcome');
    const details = await queue.process({}, []).queue.job(job.id).details();
    expect(details).toMatchObject({ state: 'succeeded', group: '[redacted]' });
    expect(JSON.stringify(details)).not.toContain(SECRET);
  });

  it('has a record from its push on if it is large, debounced, chained or in a batch', async (context) => {
    const queue = await open(context);
    const [producer, options] = [queue.producer.queue, { queue: queue.name }];
    const ids = [
      await producer.push(new PlainJob('x'.repeat(9_000)), options),
      await producer.push(new PlainJob('a'), { ...options, debounce: { key: 'key', seconds: 1 } }),
      ...(await producer.chain([new PlainJob('a'), new PlainJob('b')], options)),
      ...(await producer.batch([{ job: new PlainJob('a'), ...options }])).ids,
    ] as string[];
    expect(await queue.homesOf(ids)).toEqual(Array(5).fill('record'));
  });

  it.for([
    ['reports progress', (delivery) => delivery.progress(1)],
    ['logs', (delivery) => delivery.log('line')],
  ])('keeps what it adds when it %s', async ([, handler], context) => {
    const queue = await open(context);
    const jobs = [await queue.push(), await queue.push('job', WITH_RECORD)];
    for (const _ of jobs) await queue.runNext(handler);
    const [lazy, recorded] = await Promise.all(jobs.map((job) => job.details()));
    expect(lazy?.progress).toEqual(recorded?.progress);
    expect(lazy?.log.lines.map(({ text }) => text)).toEqual(recorded?.log.lines.map(({ text }) => text));
  });
});

describeWithPayments('a lazy job in a transaction', () => {
  it('has a status only if its push is committed', async (context) => {
    const queue = new LazyQueue(backend, context);
    const ids: string[] = [];
    for (const end of [() => undefined, rollBack]) {
      const pushing = orm.em.fork().transactional(async (transaction) => {
        ids.push(...(await queue.pushMany(1, { transaction })));
        await end();
      });
      await pushing.catch(() => undefined);
    }
    await queue.runNext(() => 'done');
    expect(await resultsOf(queue, ids)).toEqual(['done', undefined]);
    expect(await queue.homesOf(ids)).toEqual(['outcome', '']);
  });

  it.for([0, 0.001])('keeps the result of complete() (delay %s)', async (delaySeconds, context) => {
    const queue = new LazyQueue(backend, context);
    const job = await queue.push('a', { delaySeconds });
    const seen: unknown[] = [];
    await queue.runNext(async (delivery) => {
      await pay(delivery, 'a', { result: 'paid' });
      seen.push((await job.status())?.state, await job.cancel());
    });
    expect(seen).toEqual(['running', false]);
    expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1, result: 'paid' });
    expect(await queue.admin.history.counts(queue.name)).toMatchObject({ succeeded: 1 });
  });

  it.for([0, 0.001])('cannot complete() after its cancellation (delay %s)', async (delaySeconds, context) => {
    const queue = new LazyQueue(backend, context);
    const job = await queue.push('a', { delaySeconds });
    const seen: unknown[] = [];
    await queue.runNext(async (delivery) => {
      seen.push(await job.cancel(), (await job.details())?.startHistory.starts[0]?.outcome);
      await pay(delivery, 'a');
    });
    expect(seen).toEqual([true, 'running']);
    expect(await payments()).toEqual([]);
    expect(await job.status()).toMatchObject({ state: 'cancelled' });
  });

  it('succeeds once if its worker crashes after complete()', async (context) => {
    const queue = new LazyQueue(backend, context);
    const [job, crashed] = [await queue.push(), queue.process()];
    const paid = Promise.withResolvers<void>();
    const stalled = Promise.withResolvers<void>();
    const running = queue.runNext(
      (delivery) => pay(delivery, 'a', { result: 'paid' }).then(() => (paid.resolve(), stalled.promise)),
      crashed,
    );
    await paid.promise;
    await expireLeases();
    const { begun } = await queue.runNext();
    expect(begun).toEqual([]);
    stalled.resolve();
    await running;
    expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1, result: 'paid' });
    expect(await queue.homeOf(job.id)).toBe('record');
  });
});
