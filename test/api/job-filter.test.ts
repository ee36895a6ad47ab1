import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { MAX_FAILED_SCAN } from '../../lib/contract/index.js';
import {
  InvalidQueueArgumentException,
  type JobFilter,
  type JobSummary,
  type PushOptions,
  type QueueBackend,
  QueueNotAdministrableException,
} from '../../lib/index.js';
import { openProcess, STORES, Task } from '../support/erasure.js';
import { waitFor } from '../support/eventually.js';
import { type FeatureFixtureOptions, memoryServers, type Servers } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { mentions } from '../support/mentions.js';
import { newJob, openClient, range } from '../support/worker/client.js';

const HOUR_MS = 3_600_000;
const idsOf = (jobs: readonly { readonly id: string }[]) => jobs.map(({ id }) => id).sort();
const all = async (jobs: AsyncIterable<JobSummary>) => idsOf(await Array.fromAsync(jobs));

/** Its `push()` takes a unique key too. */
async function open(servers: Servers, features?: FeatureFixtureOptions) {
  const { client } = await openClient(servers, features);
  const push = (Job: ReturnType<typeof newJob>, numbers: number[], options: PushOptions = {}) =>
    client.queue.pushMany(numbers.map((n) => ({ job: new Job({ n }), ...options }))) as Promise<string[]>;
  return { client, push };
}

async function failReady(backend: QueueBackend, queue: string, count: number): Promise<void> {
  const failure = { cause: 'error', error: 'Error', message: 'No.', stack: null } as const;
  let left = count;
  await waitFor('the failures', async () => {
    const items = await backend.reserve([queue], left);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'fail', receipt, failure })));
    return (left -= items.length) === 0;
  });
}

/** A client on memory, whose clock `at()` sets to an hour of one day. */
async function timedClient(options?: FeatureFixtureOptions) {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const servers = await memoryServers({ clock: { now: () => Date.now() } });
  const { client, push } = await open(servers, options);
  return {
    client,
    admin: client.admin,
    push,
    backend: servers.jobs,
    at: (n: number) => vi.setSystemTime(hour(n)),
  };
}

const hour = (n: number, ms = 0) => new Date(Date.UTC(2030, 0, 1) + n * HOUR_MS + ms);

describe('a filter', { tags: ['no-server'] }, () => {
  const [A, B] = [newJob(), newJob()];

  it.each<[JobFilter, number[]]>([
    [{}, [0, 1, 2]],
    [{ since: hour(2) }, [1, 2]],
    [{ since: hour(2, 1) }, [2]],
    [{ until: hour(2) }, [0, 1]],
    [{ since: hour(2), until: hour(2) }, [1]],
    [{ queue: B.queue }, [2]],
    [{ queues: [A.queue, B.queue, A.queue] }, [0, 1, 2]],
    [{ queues: [A.queue, 'other'] }, [0, 1]],
    [{ queue: B.queue, queues: [A.queue] }, []],
    [{ key: 'key-1', states: ['failed'] }, [1]],
    [{ key: 'other' }, []],
    [{ metadata: { constructor: '2' } }, [2]],
    [{ states: ['failed'], retrying: false, parked: false }, [0, 1, 2]],
    [{ states: ['ready'] }, []],
    [{ retrying: true }, []],
    [{ parked: true }, []],
  ])('%j selects the same failed jobs in every call', async (filter, places) => {
    const { admin, push, backend, at } = await timedClient({ monitoring: true, track: true });
    const ids: string[] = [];
    at(0);
    for (const [n, Job] of [A, A, B].entries())
      ids.push(
        ...(await push(Job, [n], {
          metadata: { constructor: String(n) },
          ...(n === 1 && { uniqueKey: 'key-1' }),
        })),
      );
    for (const [n, { queue }] of [A, A, B].entries()) {
      at(n + 1);
      await failReady(backend, queue, 1);
    }
    const expected = places.map((place) => ids[place]).sort();
    const { failed } = admin;
    expect(idsOf((await admin.search(filter)).jobs)).toEqual(expected);
    expect(await all(admin.searchAll(filter))).toEqual(expected);
    expect(idsOf((await failed.list({ filter })).jobs)).toEqual(expected);
    expect((await failed.summary(filter)).groups.reduce((sum, { count }) => sum + count, 0)).toBe(
      places.length,
    );
    expect(await failed.retryMatching(filter, { dryRun: true })).toMatchObject({ matched: places.length });
    await failed.forgetMatching(filter);
    expect(idsOf((await failed.list()).jobs)).toEqual(ids.filter((id) => !expected.includes(id)).sort());
  });

  it('takes the time of the push for a job that has not ended', async () => {
    const { admin, push, at } = await timedClient();
    at(1);
    await push(A, [1]);
    at(2);
    const ids = await push(A, [2], { delaySeconds: 86_400 });
    expect(idsOf((await admin.search({ since: hour(2), until: hour(3) })).jobs)).toEqual(ids);
  });

  it('tells a parked job from the others, also by its key', async () => {
    const { client, push } = await open(await memoryServers());
    const Sleep = newJob({ steps: true });
    client.handle(Sleep, (_job, { steps }) => steps.sleep('nap', { seconds: 600 }));
    const parked = await push(Sleep, [1], { uniqueKey: 'k' });
    const other = await push(A, [2], { uniqueKey: 'k' });
    await client.workers.start({ queues: [Sleep.queue] });
    const found = async (filter: JobFilter) => idsOf((await client.admin.search(filter)).jobs);
    await waitFor('the sleep', async () => (await found({ parked: true })).length > 0);
    for (const more of [{}, { key: 'k' }]) {
      expect(await found({ ...more, parked: true })).toEqual(parked);
      expect(await found({ ...more, parked: false })).toEqual(other);
      expect(await all(client.admin.searchAll({ ...more, parked: true }))).toEqual(parked);
    }
  });

  it('does not read far beyond since', async () => {
    const { admin, push, backend, at } = await timedClient();
    for (const [n, count] of [1_200, 3].entries()) {
      at(n);
      await push(A, range(count));
      await failReady(backend, A.queue, count);
    }
    const filter = { since: hour(1) };
    const [page, summary] = [await admin.search(filter), await admin.failed.summary(filter)];
    expect([page.jobs.length, page.cursor, summary.groups[0]?.count, summary.isComplete]).toEqual([
      3,
      null,
      3,
      true,
    ]);
    expect(Math.max(page.scanned, summary.scanned)).toBeLessThan(600);
  });

  it.each([{ since: new Date(NaN) }, { until: '2030-01-01' }, { since: hour(2), until: hour(1) }])(
    'with the range %j is rejected',
    async (filter: any) => {
      const { admin } = await timedClient();
      const calls = [
        admin.search(filter),
        admin.searchAll(filter).next(),
        admin.failed.list({ filter }),
        admin.failed.summary(filter),
        admin.failed.forgetMatching(filter),
      ];
      await Promise.all(calls.map((call) => expect(call).rejects.toThrow(InvalidQueueArgumentException)));
    },
  );

  it('with an undefined value or an empty list changes no job, but can be read', async () => {
    const { client, admin, push, backend } = await timedClient();
    const { queue } = A;
    await push(A, [1, 2]);
    await failReady(backend, queue, 1);
    const { failed, history } = admin;
    const calls: [field: string, call: () => Promise<unknown>][] = [
      ['group', () => failed.forgetMatching({ group: undefined })],
      ['since', () => failed.retryMatching({ queue, since: undefined })],
      ['tenant', () => failed.forgetMatching({ metadata: { tenant: undefined as never } })],
      ['metadata', () => failed.forgetMatching({ metadata: {} })],
      ['queues', () => failed.forgetMatching({ queues: [] })],
      ['states', () => failed.retryMatching({ states: [] })],
      ['queue', () => failed.retryAll({ queue: undefined })],
      ['queue', () => failed.flush({ queue: undefined })],
      ['olderThanSeconds', () => failed.flush({ olderThanSeconds: undefined })],
      ['state', () => history.clear({ queue, state: undefined })],
      ['olderThanSeconds', () => client.clearable.clear(queue, { olderThanSeconds: undefined })],
    ];
    for (const [field, call] of calls)
      await expect(call()).rejects.toMatchObject({
        name: InvalidQueueArgumentException.name,
        message: expect.stringContaining(field),
      });
    expect(await client.queue.counts(queue)).toMatchObject({ ready: 1, failed: 1 });
    expect((await admin.search({ group: undefined })).jobs).toHaveLength(2);
  });
});

describe('searchAll()', { tags: ['no-server'] }, () => {
  it.each([{ limit: 5 }, { cursor: 'a' }])('rejects %j', async (page) => {
    const { admin } = await timedClient();
    await expect(admin.searchAll(page as JobFilter).next()).rejects.toThrow(InvalidQueueArgumentException);
  });

  it('does not yield a job again that the loop has retried, whatever becomes of it', async () => {
    const { admin, push, backend } = await timedClient();
    const Job = newJob();
    const ids = await push(Job, range(60));
    await failReady(backend, Job.queue, 60);
    const seen: JobSummary[] = [];
    for await (const job of admin.searchAll({ queue: Job.queue })) {
      await admin.rerun(job.id);
      if (seen.push(job) % 2 === 0) await failReady(backend, Job.queue, 1);
    }
    expect(idsOf(seen)).toEqual(ids.sort());
  });

  it('finds the failed jobs of a key and its current job, each once', async () => {
    const { admin, push, backend } = await timedClient();
    const Job = newJob();
    const ids: string[] = [];
    for (const uniqueKey of ['a', 'b', 'a', 'a']) {
      if (ids.length > 0) await failReady(backend, Job.queue, 1);
      ids.push(...(await push(Job, [1], { uniqueKey })));
    }
    expect(await all(admin.searchAll({ queue: Job.queue, key: 'a' }))).toEqual(ids.toSpliced(1, 1).sort());
  });

  it.each<[string, JobFilter, JobFilter]>([
    ['the history of queues that it may not know', {}, { states: ['ready'] }],
    ['the arguments of an unknown class', { states: ['ready'], text: '4711' }, { showArgs: true }],
  ])('does not look complete without %s', async (_, filter, remedy) => {
    const { admin, push } = await timedClient();
    const ids = await push(newJob(), [4711]);
    await expect(all(admin.searchAll(filter))).rejects.toThrow(QueueNotAdministrableException);
    const onIncomplete = vi.fn<(reason: string) => void>();
    await all(admin.searchAll(filter, { onIncomplete }));
    expect(onIncomplete).toHaveBeenCalledOnce();
    expect(await all(admin.searchAll({ ...filter, ...remedy }))).toEqual(ids);
  });
});

it('searchAll() finds the history of an emptied queue that no class names', async () => {
  const store = await STORES.memory();
  const { queue, start } = await openProcess(store, { track: true });
  const worker = await start({ queues: ['plain', 'keyed'] });
  const ids = [
    await queue.push(new Task({ text: 'a' }), { queue: 'plain' }),
    await queue.push(new Task({ text: 'b' }), { queue: 'keyed', uniqueKey: 'b' }),
  ];
  await Promise.all(ids.map((id) => queue.job(id).result()));
  await worker.stop();
  expect((await all((await openProcess(store)).admin.searchAll({}))).toSorted()).toEqual(ids.toSorted());
});

describeOnEachSite('a filter', (servers, backend) => {
  const isBroker = backend === 'rabbitmq' || backend === 'sqs';
  const COUNT = 60;

  it.skipIf(backend === 'sqs')('yields each failed job once while the loop retries and deletes', async () => {
    const { client, push } = await open(servers);
    const { queue } = newJob();
    const ids = await push(newJob(), range(COUNT), { queue });
    await failReady(servers.jobs, queue, COUNT);
    const seen: JobSummary[] = [];
    for await (const job of client.admin.searchAll({ queue, states: ['failed'] })) {
      const turn = seen.push(job) % 10;
      if (turn < 3) await client.admin.failed.forget(job.id, { queue });
      if (turn !== 3) continue;
      await client.admin.failed.retry(job.id, { queue });
      await failReady(servers.jobs, queue, 1);
    }
    expect(idsOf(seen)).toEqual(ids.sort());
  });

  it.skipIf(isBroker).each([0, 600])(
    'yields each job with a delay of %i s while the loop deletes',
    async (delaySeconds) => {
      const { client, push } = await open(servers);
      const Job = newJob();
      const ids = await push(Job, range(COUNT), { delaySeconds });
      const seen: JobSummary[] = [];
      for await (const job of client.admin.searchAll({ queue: Job.queue }))
        if (seen.push(job) % 10 === 0) await client.admin.browse.remove(job.queue, job.id);
      expect(idsOf(seen)).toEqual(ids.sort());
    },
  );

  it.skipIf(backend === 'sqs')('selects failed jobs by their key, in several queues', async () => {
    const { client, push } = await open(servers);
    const jobs = [newJob(), newJob(), newJob()];
    const ids: string[] = [];
    for (const Job of jobs) {
      ids.push(...(await push(Job, [1], { uniqueKey: 'a' })));
      await push(Job, [2], { uniqueKey: 'b' });
      await failReady(servers.jobs, Job.queue, 2);
    }
    const filter = { key: 'a', queues: jobs.slice(1).map(({ queue }) => queue) };
    const { failed } = client.admin;
    expect(idsOf((await failed.list({ filter })).jobs)).toEqual(ids.slice(1).sort());
    expect(await failed.forgetMatching(filter)).toMatchObject({ changed: 2, isComplete: true });
    expect((await failed.list({ filter: { queues: jobs.map(({ queue }) => queue) } })).jobs).toHaveLength(4);
  });

  it.runIf(isBroker)('is rejected by searchAll() for a list that a broker cannot read', async () => {
    const { client } = await open(servers);
    const jobs = client.admin.searchAll({ queue: 'mail', states: [backend === 'sqs' ? 'failed' : 'ready'] });
    await expect(jobs.next()).rejects.toThrow(QueueNotAdministrableException);
  });

  it.runIf(backend === 'rabbitmq')(
    'makes searchAll() throw after the failed jobs that it can read',
    async () => {
      const { client, push } = await open(servers);
      const Job = newJob();
      await push(Job, range(MAX_FAILED_SCAN + 1));
      await failReady(servers.jobs, Job.queue, MAX_FAILED_SCAN + 1);
      const seen: JobSummary[] = [];
      const read = async () => {
        for await (const job of client.admin.searchAll({ queue: Job.queue, states: ['failed'] }))
          seen.push(job);
      };
      await expect(read()).rejects.toThrow(mentions(Job.queue));
      expect(seen).toHaveLength(MAX_FAILED_SCAN);
    },
  );
});
