// @module-tag release
import { IsolationLevel } from '@mikro-orm/core';
import { expect, it, onTestFinished, vi } from 'vitest';
import { newJob, type NewJobFields, openBackend } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeOnEachServer, openServerOrm, type ServerDriver } from '../../support/sql/servers.js';

/** MySQL and MariaDB report only the time of a scan, and a fast machine passes 20,000 dead rows too quickly to count as slow. */
const DEAD_ROWS = 60_000;

const numbered = (count: number, from = 0) => Array.from({ length: count }, (_, index) => `${from + index}`);
const bodiesOf = (items) => items.map(({ body }) => body);

/** A queue through which many jobs have passed while a report holds a snapshot. The workers' clock stands still. */
async function afterManyJobs(driver: ServerDriver) {
  const connection = await newQueueDatabase(driver);
  const orm = await openServerOrm(driver, connection.database);
  const report = orm.em.fork();
  await report.begin({ isolationLevel: IsolationLevel.REPEATABLE_READ });
  await report.execute('select count(*) from kinetis_queue_jobs');
  const endReport = async () => void (report.isInTransaction() && (await report.rollback()));
  onTestFinished(endReport);
  const producer = await openBackend({ connection });
  const push = (bodies: string[], fields: NewJobFields = {}) =>
    producer.store(bodies.map((body) => newJob({ body, ...fields })));
  await push(numbered(DEAD_ROWS));
  await orm.em.execute('delete from kinetis_queue_jobs');
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());

  async function newWorker(queues = ['mail']) {
    const backend = await openBackend({ connection, idlePollSeconds: 3_600, notify: false });
    const fetch = (limit = 10) => backend.reserve(queues, limit, { isRepeated: true });
    await push(['first']);
    for (let polls = 0; polls < 15; polls++) await fetch();
    /** Acks together with the next fetch, as a worker does. */
    async function drain() {
      const bodies = [];
      for (let items = await fetch(); items.length > 0;) {
        bodies.push(...bodiesOf(items));
        const acks = items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }));
        [, items] = await Promise.all([backend.settle(acks), fetch()]);
      }
      return bodies;
    }
    return { backend, fetch, drain };
  }

  /** Makes a job ready that lies far behind the newest rows. */
  async function readyOldJob(worker) {
    const old = newJob({ body: 'old', delaySeconds: 3_600 });
    await producer.store([old]);
    await push(numbered(100));
    await worker.drain();
    await producer.promoteJob('mail', old.id);
  }
  return { orm, producer, push, newWorker, readyOldJob, endReport };
}

describeOnEachServer('fetching while an old snapshot keeps dead rows', (driver) => {
  it('passes the dead rows once a second, and then finds an old job that became ready', async () => {
    const { newWorker, readyOldJob } = await afterManyJobs(driver);
    const worker = await newWorker();
    await readyOldJob(worker);
    expect(await worker.drain()).toEqual([]);

    const { signal } = new AbortController();
    await worker.backend.waitForWork(['mail'], { timeoutMs: 3_600_000, limit: 1, signal });
    vi.advanceTimersByTime(1_000);
    expect(await worker.drain()).toEqual(['old']);
  });

  it('works through a backlog without passing them again', async () => {
    const { newWorker, producer, push } = await afterManyJobs(driver);
    const worker = await newWorker();
    const old = newJob({ body: 'old', delaySeconds: 3_600 });
    await producer.store([old]);
    await push(numbered(2_000));
    await worker.fetch();
    await producer.promoteJob('mail', old.id);
    expect((await worker.drain()).indexOf('old')).toBeGreaterThan(1_500);
  });

  it('lets a single reserve find that job at once', async () => {
    const { newWorker, readyOldJob } = await afterManyJobs(driver);
    const worker = await newWorker();
    await readyOldJob(worker);
    expect(bodiesOf(await worker.backend.reserve(['mail'], 10))).toEqual(['old']);
  });

  it('lets a worker find that job at once when the dead rows are gone', async () => {
    const { orm, newWorker, readyOldJob, endReport } = await afterManyJobs(driver);
    const worker = await newWorker();
    await endReport();
    await orm.em.execute('truncate kinetis_queue_jobs');
    vi.advanceTimersByTime(10_000);
    await readyOldJob(worker);
    expect(await worker.drain()).toEqual(['old']);
  });

  it('keeps the order of queues, priorities and pushes in a backlog', async () => {
    const { newWorker, push } = await afterManyJobs(driver);
    const worker = await newWorker(['mail', 'later']);
    await push(['later'], { queue: 'later' });
    await push(['low'], { priority: -1 });
    await push(numbered(1_205));
    expect(bodiesOf(await worker.fetch())).toEqual(numbered(10));

    await push(['last']);
    await push(['high'], { priority: 1 });
    vi.advanceTimersByTime(50);
    expect(await worker.drain()).toEqual(['high', ...numbered(1_195, 10), 'last', 'low', 'later']);
  });

  it('delivers all jobs that became due together after one second', async () => {
    const { newWorker, push } = await afterManyJobs(driver);
    const worker = await newWorker();
    await push(numbered(1_200), { delaySeconds: 0.001 });
    vi.advanceTimersByTime(1_000);
    expect((await worker.drain()).sort()).toEqual(numbered(1_200).sort());
  });

  it('obeys a pause at once, and continues in order', async () => {
    const { newWorker, producer, push } = await afterManyJobs(driver);
    const worker = await newWorker();
    await push(numbered(200));
    await worker.fetch();
    await producer.pauseQueue('mail');
    expect(await worker.drain()).toEqual([]);

    await push(['last']);
    await producer.resumeQueue('mail');
    expect(await worker.drain()).toEqual([...numbered(190, 10), 'last']);
  });

  it('notices the first job of a group at once', async () => {
    const { newWorker, producer } = await afterManyJobs(driver);
    const worker = await newWorker();
    await producer.store([{ ...newJob({ body: 'grouped' }), group: 'tenant' }]);
    expect(await worker.drain()).toEqual(['grouped']);
  });

  it('delivers each job to one of several workers', async () => {
    const { newWorker, push } = await afterManyJobs(driver);
    const workers = [await newWorker(), await newWorker(), await newWorker(), await newWorker()];
    await push(numbered(1_500));
    const delivered = await Promise.all(workers.map((worker) => worker.drain()));
    expect(delivered.flat().sort()).toEqual(numbered(1_500).sort());
  });
});
