import { describe, expect, it, onTestFinished } from 'vitest';
import { QueueSchedules } from '../../lib/api/index.js';
import { Worker } from '../../lib/bullmq.js';
import { DeclaredSchedule, Scheduler } from '../../lib/features/schedules/index.js';
import { connectQueue, defineJob, memory } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { Job, type JobClass } from '../../lib/jobs/index.js';
import { waitFor } from '../support/eventually.js';
import { FeatureFixture, memoryServers, wrap } from '../support/feature-fixture.js';
import { LogLines } from '../support/log-lines.js';
import { passInSteps, useVirtualTime } from '../support/time.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { describeOnSharedStores } from './shared-server.js';

const pass = (seconds: number) => passInSteps(seconds, 500);

function jobClass(name: string, queue: string, options = {}) {
  class Named extends LabelledJob {}
  Job({ name, queue, args: ['label', 'secret'], backoff: 0, ...options })(Named);
  return Object.assign(Named, { queue });
}

const Report = jobClass('Report', 'reports');
const MovedReport = jobClass('Report', 'slow-reports');
const Mail = jobClass('Mail', 'mail');

/** Each process has its own classes and schedules. All share a server in memory, which counts as durable. */
async function sharedServer() {
  const { jobs: inMemory } = await memoryServers({ clock: { now: () => Date.now() } });
  const backend = wrap(inMemory, { capabilities: { ...inMemory.capabilities, durable: true } });

  function process(jobs: (JobClass & { queue: string })[], { declares = [], ...options } = {}) {
    let isKilled = false;
    const intercept = (_: string, call: () => unknown) => (isKilled ? new Promise(() => undefined) : call());
    const fixture = new FeatureFixture({ jobs: backend, state: backend }, { jobs, intercept, ...options });
    const warnings: string[] = [];
    fixture.connection.reporter.warn = (message) => void warnings.push(message);
    for (const each of declares) fixture.connection.feature(Scheduler).declare(new DeclaredSchedule(each));
    return Object.assign(fixture, {
      warnings,
      schedules: new QueueSchedules(fixture.queue),
      kill: () => void (isKilled = true),
      async deploy(queues = [...new Set(jobs.map(({ queue }) => queue))]) {
        const worker = fixture.worker({ queues });
        const result = worker.run();
        const shutDown = async () => (worker.stop(), result);
        onTestFinished(() => void worker.forceStop());
        await sleep(100);
        return Object.assign(this, { shutDown });
      },
    });
  }

  const api = process([]);
  return {
    backend,
    process,
    api,
    async clashes(options = {}) {
      const findings = await api.admin.findings({ observeSeconds: 0.001, ...options });
      return findings.filter(({ cause }) => cause === 'name-clash');
    },
    /** Stores a schedule of `Report` that is due every minute. */
    upsert: (name = 'tenant') => api.schedules.upsert(name, { everySeconds: 60, job: new Report(name) }),
    queueOf: async (name = 'tenant') => (await api.schedules.get(name)).queue,
  };
}

/** Matches a text that has all the words. */
const naming = (...words: string[]) =>
  expect.toSatisfy((text) => words.every((word) => text?.includes(word)));

describe('applications in virtual time', { tags: ['no-server'] }, () => {
  useVirtualTime();

  describe('a run-time schedule whose job moves to another queue', () => {
    it.each(['shutDown', 'kill'])(
      'stays with the old workers next to a canary, and after its %s',
      async (end) => {
        const site = await sharedServer();
        // It polls first, so it gets the timers.
        await site.process([Mail]).deploy();
        const stable = await site.process([Report]).deploy();
        await site.upsert();
        const canary = await site.process([MovedReport]).deploy(['slow-reports', 'reports']);
        await pass(118);
        await canary[end]();
        const before = stable.begun.length + canary.begun.length;
        await pass(120);
        expect([before, stable.begun.length + canary.begun.length]).toEqual([1, 3]);
        expect([await site.queueOf(), await site.clashes()]).toEqual(['reports', []]);
      },
    );

    it.each(['shutDown', 'kill'])(
      'moves before its next due time, after the %s of the old workers',
      async (end) => {
        const site = await sharedServer();
        await site.process([Mail]).deploy();
        const old = await site.process([Report]).deploy();
        await site.upsert();
        const next = await site.process([MovedReport]).deploy();
        await old[end]();
        await pass(40);
        expect([await site.queueOf(), await site.clashes()]).toEqual(['slow-reports', []]);
        // With no worker of the job left, the other service must still know the queue.
        await next.shutDown();
        await pass(62);
        expect(await site.api.queue.size('slow-reports')).toBe(1);
      },
    );

    it('follows the rollback of a complete deploy, even before the new workers have stopped', async () => {
      const site = await sharedServer();
      await site.process([Mail]).deploy();
      await site.upsert();
      const next = await site.process([MovedReport]).deploy();
      expect(await site.queueOf()).toBe('slow-reports');
      const restored = await site.process([Report]).deploy();
      await pass(62);
      expect([next.begun, restored.begun]).toEqual([[], ['tenant']]);
    });

    it('stays with the old workers on a connection that their jobs do not name', async () => {
      const site = await sharedServer();
      async function onLedger(queue: string) {
        const featureOptions = { stateStore: true, storedName: 'default' };
        const ledger = () => wrap(site.backend, { featureOptions, close: async () => undefined });
        const client = await connectQueue({ default: memory(), ledger }, { logger: new LogLines() });
        onTestFinished(() => client.close());
        client.handle(defineJob('Report', { queue }), () => undefined);
        await client.workers.start({ connection: 'ledger' });
        await pass(1);
      }
      await onLedger('reports');
      await site.upsert();

      await onLedger('slow-reports');

      expect(await site.queueOf()).toBe('reports');
      expect(await site.clashes()).toHaveLength(1);
    });

    it('is moved back by a service that lacks the class', async () => {
      const site = await sharedServer();
      await site.process([Mail]).deploy();
      const stable = await site.process([Report]).deploy();
      // An API of the canary's version creates the schedule.
      await site.api.schedules.upsert('tenant', { everySeconds: 60, job: new MovedReport('tenant') });
      await pass(62);
      expect(stable.begun).toEqual(['tenant']);
    });

    it('stays while any one of many old workers is left', async () => {
      const site = await sharedServer();
      const old = [];
      for (let count = 0; count < 5; count += 1) old.push(await site.process([Report]).deploy());
      await site.upsert();
      const canary = await site.process([MovedReport]).deploy();
      for (const worker of old.slice(0, 4)) await worker.shutDown().then(() => pass(11));
      await pass(20);
      expect([canary.begun, old[4].begun]).toEqual([[], ['tenant']]);
    });

    it('is not held back by a service that has the old class only to push it', async () => {
      const site = await sharedServer();
      await site.process([Mail, Report]).deploy(['mail']);
      await site.upsert();
      const next = await site.process([MovedReport]).deploy();
      await pass(122);
      expect([next.begun.length, await site.clashes()]).toEqual([2, []]);
    });
  });

  describe('one job name on two queues', () => {
    it.each([false, true])('is reported, and the schedule stays (monitoring: %s)', async (monitoring) => {
      const site = await sharedServer();
      const billing = await site.process([Report], { monitoring }).deploy();
      await site.upsert();
      const crm = await site.process([MovedReport], { monitoring }).deploy();
      const both = naming('Report', '"reports"', '"slow-reports"');
      expect(crm.warnings).toEqual([both]);
      await pass(182);
      expect([billing.begun.length, crm.begun.length]).toEqual([3, 0]);
      expect([billing.warnings, crm.warnings]).toEqual([[both], [both]]);
      const [finding, ...others] = await site.clashes({ queues: ['slow-reports'] });
      expect([`${finding.topic} ${finding.message}`, others]).toEqual([both, []]);
      expect(finding).toMatchObject({ level: 'warning', queue: 'slow-reports', otherQueue: 'reports' });
      expect(await site.clashes({ queues: ['mail'] })).toEqual([]);
    });

    it('is reported if the schedule moves while its own workers are down', async () => {
      const site = await sharedServer();
      await site.upsert();
      const crm = await site.process([MovedReport]).deploy();
      expect(crm.warnings).toEqual([naming('Report', '"reports"', '"slow-reports"')]);
      const billing = await site.process([Report]).deploy();
      await pass(62);
      expect([billing.begun, crm.begun]).toEqual([['tenant'], []]);
    });

    it('is reported for an alias', async () => {
      const site = await sharedServer();
      await site.process([Report]).deploy();
      const crm = await site.process([jobClass('Summary', 'crm', { aliases: ['Report'] })]).deploy();
      expect(crm.warnings).toEqual([naming('Report', '"reports"', '"crm"')]);
    });

    it('is not what the pools of one application have', async () => {
      const site = await sharedServer();
      const declares = [{ name: 'cleanup', cron: '0 3 * * *', job: () => new Report('a') }];
      const pools = [];
      for (const queue of ['reports', 'mail'])
        pools.push(await site.process([Report, Mail], { declares }).deploy([queue]));
      await site.upsert();
      await site.api.schedules.upsert('tenant', { everySeconds: 60, job: new Mail('a') });
      await pass(75);
      expect([...pools, site.api].flatMap(({ warnings }) => warnings)).toEqual([]);
      expect(await site.clashes()).toEqual([]);
    });
  });

  describe('one name for two schedules', () => {
    const cleanup = { name: 'cleanup', cron: '0 3 * * *', job: () => new Report('a') };
    const reportAndMail = naming('cleanup', 'Report', '"reports"', 'Mail', '"mail"');

    it.each([
      ['job', { job: () => new Mail('a') }, ['Mail', '"mail"']],
      ['queue', { queue: 'archive' }, ['"archive"']],
      ['pattern', { cron: '0 4 * * *' }, ['0 3 * * *', '0 4 * * *']],
      ['time zone', { timeZone: 'Europe/London' }, ['Europe/London']],
    ])('with another %s is reported until one side has stopped', async (_, change, words) => {
      const site = await sharedServer();
      const first = await site.process([Report], { declares: [cleanup] }).deploy();
      const second = await site.process([Mail], { declares: [{ ...cleanup, ...change }] }).deploy();
      await pass(75);
      const both = naming('cleanup', 'Report', '"reports"', ...words);
      expect([first.warnings, second.warnings]).toEqual([[both], [both]]);
      expect((await site.clashes()).map(({ topic, message }) => `${topic} ${message}`)).toEqual([both]);
      await first.shutDown();
      const third = await site.process([Mail], { declares: [{ ...cleanup, ...change }] }).deploy();
      expect([third.warnings, await site.clashes()]).toEqual([[], []]);
    });

    it('is reported if its intervals count from different times', async () => {
      const site = await sharedServer();
      const fromBoot = () => [{ name: 'sync', everySeconds: 60, startAt: new Date(), job: cleanup.job }];
      await site.process([Report], { declares: fromBoot() }).deploy();
      await site.process([Report], { declares: fromBoot() }).deploy();
      expect(await site.clashes()).toHaveLength(1);
    });

    it.each(['a declaration', 'upsert()'])("is reported if %s replaces another's schedule", async (how) => {
      const site = await sharedServer();
      const billing = await site.process([Report]).deploy();
      await site.upsert('cleanup');
      const declares = how === 'upsert()' ? [] : [{ ...cleanup, job: () => new Mail('a') }];
      const mail = await site.process([Mail], { declares }).deploy();
      if (how === 'upsert()')
        await mail.schedules.upsert('cleanup', { cron: '0 3 * * *', job: new Mail('a') });
      await pass(75);
      expect(mail.warnings).toEqual([reportAndMail]);
      expect((await site.clashes()).map(({ topic, message }) => `${topic} ${message}`)).toEqual([
        reportAndMail,
      ]);
      // It was a deploy that replaced the class.
      await billing.shutDown();
      expect(await site.clashes()).toEqual([]);
    });
  });
});

describeOnSharedStores('a job name that two services share', (open) => {
  const [OfBilling, OfCrm] = ['billing', 'crm'].map((queue) => defineJob<object>('Cleanup', { queue }));

  it('is reported, and its schedule moves only when its own workers have stopped', async () => {
    const start = await open();
    const [billing, crm] = [await start({ stateStore: true }), await start({ stateStore: true })];
    const runs: string[] = [];
    billing.handle(OfBilling, () => void runs.push('billing'));
    crm.handle(OfCrm, () => void runs.push('crm'));
    await billing.workers.start();
    await billing.schedules.upsert('tenant', { everySeconds: 1, job: new OfBilling({}) });
    await waitFor('the first run', () => runs.length > 0);
    await crm.workers.start();
    await waitFor('the warning', () => crm.log.warnings('Cleanup').length > 0);
    const findings = await crm.admin.findings({ observeSeconds: 0.001 });
    expect(findings.filter(({ cause }) => cause === 'name-clash')).toHaveLength(1);
    await waitFor('two more runs', () => runs.length > 2);
    expect(runs).not.toContain('crm');
    await billing.close();
    await waitFor('the move', () => runs.includes('crm'));
  });
});

it(
  "a Worker of the BullMQ classes fires another application's schedule into its own queue",
  { tags: ['no-server'] },
  async () => {
    const servers = await memoryServers();
    const api = new FeatureFixture(servers);
    const schedules = new QueueSchedules(api.queue);
    await schedules.upsert('tenant', { everySeconds: 1, job: new Report('a') });
    const connection = () =>
      wrap(servers.jobs, { featureOptions: { stateStore: true }, close: async () => undefined });
    const worker = new Worker('media', async () => undefined, { connection });
    onTestFinished(() => worker.close());
    await waitFor('the firing', async () => (await schedules.get('tenant')).lastJobId !== null);
    expect((await schedules.get('tenant')).queue).toBe('reports');
  },
);
