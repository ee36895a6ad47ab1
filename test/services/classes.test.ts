// @module-tag no-server
// Workers of one queue that know different job classes: two services, or a canary among old workers.
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { ConnectionFailed, defineJob, FailJobException, QueueWorkers } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { boot } from '../module/support/boot.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { mentions } from '../support/mentions.js';
import { Random } from '../support/random.js';
import { msUntil, passInSteps, useVirtualTime } from '../support/time.js';
import { openClient, range } from '../support/worker/client.js';

const Invoice = defineJob<{ n: number }>('Invoice');
const Mail = defineJob<{ n: number }>('Mail');

useVirtualTime();

beforeEach(() => {
  const random = new Random(1);
  const jitter = vi.spyOn(Math, 'random').mockImplementation(() => random.next());
  return () => jitter.mockRestore();
});

/** A process that runs one class of the queue "default". */
async function service(servers, Job, { handle = () => undefined, features = {}, ...options } = {}) {
  const process = await openClient(servers, features);
  const ran: number[] = [];
  process.client.handle(Job, async ({ data }) => {
    await handle();
    ran.push(data.n);
  });
  const worker = await process.client.workers.start({ queues: ['default'], ...options });
  const failed = async () => (await process.client.admin.failed.list({ queue: 'default' })).jobs;
  return { ...process, ran, worker, failed };
}

const settlesIn = (ms: number) => async (name, call) => (name === 'settle' && (await sleep(ms)), call());

async function passUntil(isDone: () => unknown): Promise<void> {
  for (const end = Date.now() + 60_000; !(await isDone()); await passInSteps(0.1))
    if (Date.now() > end) throw new Error('It has not happened within a minute.');
}

describe('services that share a queue', () => {
  /** Like PostgreSQL, where a worker finds a job that has become due only at its next poll. */
  const pollsEachSecond = (name, call, [, options]) =>
    name === 'waitForWork'
      ? sleep(Math.min(1_000, options.timeoutMs), options.signal).then(() => [])
      : call();

  it.each([
    ['wakes its workers', undefined],
    ['is polled', pollsEachSecond],
  ])("run a backlog at nearly the right worker's speed, on a server that %s", async (_, intercept) => {
    const servers = await memoryServers();
    const billing = await service(servers, Invoice, { handle: () => sleep(300), features: { intercept } });
    const mailer = await service(servers, Mail, { features: { intercept } });

    await billing.push(Invoice, range(40));

    const ms = await msUntil(waitFor('the invoices', () => billing.ran.length === 40));
    expect(ms).toBeLessThan(2 * 40 * 300);
    await Promise.all([billing.client.close(), mailer.client.close()]);
  });

  it("run a backlog at nearly the right worker's speed, on a server whose delays are whole seconds", async () => {
    const { jobs: memory } = await memoryServers();
    const jobs = wrap(memory, {
      capabilities: { ...memory.capabilities, delayGranularitySeconds: 1 },
      settle: (all) =>
        memory.settle(
          all.map((each) =>
            each.delaySeconds ? { ...each, delaySeconds: Math.ceil(each.delaySeconds) } : each,
          ),
        ),
    });
    const servers = { jobs, state: jobs };
    const billing = await service(servers, Invoice, { handle: () => sleep(300) });
    const mailer = await service(servers, Mail);

    await billing.push(Invoice, range(40));

    expect(await msUntil(waitFor('the invoices', () => billing.ran.length === 40))).toBeLessThan(
      2 * 40 * 300,
    );
    await Promise.all([billing.client.close(), mailer.client.close()]);
  });

  it('run their backlogs at nearly their own speed while both are busy', { tags: ['release'] }, async () => {
    const servers = await memoryServers();
    const options = { handle: () => sleep(20), features: { intercept: settlesIn(1) } };
    const [billing, mailer] = [
      await service(servers, Invoice, options),
      await service(servers, Mail, options),
    ];

    for (let batch = 0; batch < 20; batch += 1)
      await Promise.all([billing.push(Invoice, range(20)), mailer.push(Mail, range(20))]);

    const ms = await msUntil(waitFor('all jobs', () => billing.ran.length + mailer.ran.length === 800));
    expect(ms).toBeLessThan(2 * 400 * 21);
    await Promise.all([billing.client.close(), mailer.client.close()]);
  });

  it.each(['default', 'first'])(
    'are hardly slowed by jobs in the queue "%s" that no worker knows',
    async (queue) => {
      const servers = await memoryServers();
      const options = { queues: ['first', 'default'], features: { intercept: settlesIn(10) } };
      const msWith = async (unknown: number) => {
        const mailer = await service(servers, Mail, options);
        await mailer.push(Invoice, range(unknown), { queue });
        await mailer.push(Mail, range(800));
        const ms = await msUntil(waitFor('the mails', () => mailer.ran.length === 800));
        await mailer.client.close();
        return ms;
      };

      const alone = await msWith(0);

      expect(await msWith(150)).toBeLessThan(2 * alone);
    },
  );

  it('keep the speed of jobs that run one after another, next to a job that no worker knows', async () => {
    const servers = await memoryServers({ limits: { default: { concurrency: 1 } } });
    const mailer = await service(servers, Mail, { concurrency: 10, handle: () => sleep(5) });
    await mailer.push(Invoice, [1]);
    await waitFor('the postponement', () => mailer.log.event('job.not-rebuilt').length > 0);

    await mailer.push(Mail, range(100));

    expect(await msUntil(waitFor('the mails', () => mailer.ran.length === 100))).toBeLessThan(2 * 100 * 5);
    await mailer.client.close();
  });

  it.each([0, 9])(
    'leave a postponed job of priority %d ahead of a backlog that never ends',
    async (priority) => {
      const servers = await memoryServers();
      const handle = () => sleep(20).then(() => mailer.push(Mail, [0]));
      const mailer = await service(servers, Mail, { handle });
      await mailer.push(Invoice, [1], { priority });
      await waitFor('the postponement', () => mailer.log.event('job.not-rebuilt').length > 0);
      await mailer.push(Mail, range(5));

      let hasRun = false;
      mailer.client.handle(Invoice, () => void (hasRun = true));

      await waitFor('the invoice', () => hasRun, 5_000);
      await mailer.client.close();
    },
  );

  it.each([
    ['throws', () => Promise.reject(new Error('There is no tenant.'))],
    ['fails the job', () => Promise.reject(new FailJobException('There is no tenant.'))],
    [
      'wraps the error',
      (_, next) => next().catch((cause) => Promise.reject(new Error('Wrapped.', { cause }))),
    ],
  ])("do not fail each other's jobs through a middleware that %s", async (_, use) => {
    class Tenant {
      use(delivery, next) {
        return use(delivery, next);
      }
    }
    const servers = await memoryServers();
    const connections = { default: () => wrap(servers.jobs, { close: async () => undefined }) };
    const mailer = await boot([Tenant], { connections, middleware: [Tenant] });
    await mailer.app.get(QueueWorkers).start({ queues: ['default'] });
    await mailer.queue.push(new Invoice({ n: 1 }));
    await passInSteps(3);

    const billing = await service(servers, Invoice);

    await passUntil(() => billing.ran.length === 1);
  });

  it('spend no part of a rate on the deliveries that they postpone', async () => {
    const servers = await memoryServers({ limits: { default: { rate: { max: 5, perSeconds: 3_600 } } } });
    const mailer = await service(servers, Mail);
    await mailer.push(Invoice, [1]);
    await passInSteps(20);

    await mailer.push(Mail, [2]);

    await waitFor('the mail', () => mailer.ran.length === 1, 5_000);
  });

  it('get a finding that advises a queue for each service', async () => {
    const servers = await memoryServers();
    const features = { monitoring: true };
    const billing = await service(servers, Invoice, { features, handle: () => billing.gate.promise });
    await service(servers, Mail, { features });
    await billing.push(Invoice, range(10));
    await passInSteps(2);

    const findings = await billing.client.admin.findings({ observeSeconds: 0 });

    expect(findings.filter(({ cause }) => cause === 'unknown-class')).toMatchObject([
      {
        level: 'warning',
        message: expect.stringMatching(mentions('Invoice', 'different classes')),
        mend: expect.stringMatching(mentions('service', 'queue')),
      },
    ]);
  });
});

describe('a job whose grace has ended', () => {
  /** The canary has the class, but is paused, so the job meets only the old worker. */
  async function canaryAndOldWorker({ old = { monitoring: true }, canary = {} } = {}) {
    const servers = await memoryServers();
    const features = { monitoring: true };
    const newer = await service(servers, Invoice, { features, ...canary });
    await newer.worker.pause();
    const older = await service(servers, Mail, { features: old, schemaGraceSeconds: 2 });
    await older.push(Invoice, [1]);
    return { newer, older };
  }

  it.each([true, false])(
    'waits for a live worker that has its class (the old worker is monitored: %s)',
    async (monitoring) => {
      const { newer, older } = await canaryAndOldWorker({ old: { monitoring } });
      await passInSteps(40, 100);
      expect(await older.failed()).toEqual([]);

      await older.worker.pause();
      await newer.worker.resume();

      await passUntil(() => newer.ran.length === 1);
    },
  );

  it('fails when that worker has gone', async () => {
    const { newer, older } = await canaryAndOldWorker();
    await passInSteps(10, 100);

    await newer.worker.stop();

    await passUntil(async () => (await older.failed()).length === 1);
    expect(await older.failed()).toMatchObject([{ failure: { cause: 'unknown-class' } }]);
  });

  it('does not wait for a worker of another queue', async () => {
    const { older } = await canaryAndOldWorker({ canary: { queues: ['invoices'] } });

    await passInSteps(5);

    expect(await older.failed()).toHaveLength(1);
  });

  it('is not failed while the state store cannot be read', async () => {
    let isDown = false;
    const intercept = (name, call) =>
      isDown && name.startsWith('state.') ? Promise.reject(new ConnectionFailed('It is down.')) : call();
    const older = await service(await memoryServers(), Mail, {
      features: { monitoring: true, intercept },
      schemaGraceSeconds: 2,
    });
    isDown = true;
    await older.push(Invoice, [1]);
    await passInSteps(10, 100);
    expect(await older.failed()).toEqual([]);

    isDown = false;

    await passUntil(async () => (await older.failed()).length === 1);
  });

  it('fails after a day', async () => {
    const servers = await memoryServers();
    const newer = await service(servers, Invoice, { features: { monitoring: true } });
    await newer.worker.pause();
    await newer.push(Invoice, [1]);
    const [{ receipt }] = await servers.jobs.reserve(['default'], 1);
    const changes = { graceRounds: (24 * 3_600 - 60) / 30 };
    await servers.jobs.settle([{ operation: 'release', receipt, changes, delaySeconds: 0 }]);
    const older = await service(servers, Mail, { features: { monitoring: true } });

    await passInSteps(50, 200);
    expect(await older.failed()).toEqual([]);
    await passInSteps(50, 200);
    expect(await older.failed()).toHaveLength(1);
  });
});
