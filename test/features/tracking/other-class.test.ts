// With a class, `queue.job()` and `queue.find()` treat a job of another class as missing.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectQueue, defineJob, Job, memory, type TrackedJob } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { memoryServers } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order, Site, Timed } from '../steps/support.js';

const CALLS = {
  status: (job: TrackedJob) => job.status(),
  details: (job: TrackedJob) => job.details(),
  steps: (job: TrackedJob) => job.steps(),
  watch: (job: TrackedJob) => job.watch().next(),
  reschedule: (job: TrackedJob) => job.reschedule({ delaySeconds: 0 }),
  signal: (job: TrackedJob) => job.signal('approval', 'forged'),
  cancel: (job: TrackedJob) => job.cancel(),
  result: (job: TrackedJob) => job.result({ timeoutSeconds: 5 }),
};

/** Calls every method. An error includes its message, which must not reveal that the job exists. */
async function outcomesOf(job: TrackedJob): Promise<Record<string, unknown>> {
  const outcomes: Record<string, unknown> = {};
  for (const [name, call] of Object.entries(CALLS))
    outcomes[name] = await call(job).catch(({ code, message }) => ({ code, message }));
  return outcomes;
}

async function expectMissing({ main: { queue } }: Site, id: string): Promise<void> {
  const before = await queue.job(id).details();
  const outcomes = await outcomesOf(queue.job(id, Timed));
  expect(outcomes).toEqual(await outcomesOf(queue.job('no-such-job', Timed)));
  expect(outcomes).toMatchObject({ status: null, cancel: false, result: { code: 'UNKNOWN_JOB' } });
  expect(await queue.job(id).details()).toEqual(before);
}

describeOnEachSite('a job of another class', (servers, backend) => {
  it('is missing while it is parked and after it has succeeded, and gets no signal', async () => {
    const site = new Site(servers);
    const { id } = await site.run((steps) => steps.waitFor('approval'));
    const own = site.main.queue.job(id, Order);
    await site.parked();
    await waitFor('its status', async () => (await own.status())?.state === 'waiting');
    await expectMissing(site, id);
    expect(await own.signal('approval', 'real')).toBe(true);
    expect(JSON.stringify(await own.result())).toContain('real');
    await expectMissing(site, id);
  });

  it.each([true, false])(
    'is missing by its key and its id while it is delayed (track: %s)',
    async (track) => {
      const site = new Site(servers);
      const { queue } = site.main;
      const where = { queue: site.name };
      const { id } = await site.push({ uniqueKey: 'k', delaySeconds: 600, track }, new LabelledJob('a'));
      expect(await queue.find('k', Timed, where)).toBeNull();
      await expectMissing(site, id);
      const found = await queue.find('k', LabelledJob, where);
      expect(found?.id).toBe(id);
      expect(Number(found?.runAt)).toBeGreaterThan(Date.now() + 300_000);
      expect(await found?.cancel()).toBe(true);
      expect(await queue.find('k', Timed, where)).toBeNull();
    },
  );

  it('hides the steps of a failed job, also after its status has left the history', async () => {
    const site = new Site(servers);
    const { queue, admin } = site.main;
    const { id } = await site.run(async (steps) => {
      await steps.run('charge', () => 91_000);
      throw new Error('No.');
    });
    await waitFor('the failure', async () => (await queue.job(id).status())?.state === 'failed');
    // These SQS queues keep no failed jobs, so nothing is left that names the class, and the steps are soon deleted.
    const isKept = backend !== 'sqs';
    if (isKept) await waitFor('the failed job', async () => (await queue.counts(site.name)).failed === 1);
    await waitFor('the clearing', async () => {
      await admin.history.clear({ queue: site.name, state: 'failed' });
      return (await queue.job(id).status()) === null;
    });
    expect(await queue.job(id, Timed).steps()).toBeNull();
    const timeline = await queue.job(id, Order).steps();
    expect(timeline?.steps.map(({ value }) => value)).toEqual(isKept ? [91_000] : undefined);
  });
});

describe('a class', { tags: ['no-server'] }, () => {
  class Export extends defineJob('export', { aliases: ['old-export'] }) {}
  @Job({ name: 'yearly-export', aliases: ['annual-export'] })
  class YearlyExport extends Export {}
  @Job()
  class AuditedExport extends YearlyExport {}
  @Job()
  class MonthlyExport extends Export {}
  const named = (name: string) => defineJob(name);

  async function open() {
    const warn = vi.fn();
    const logger = { log() {}, error() {}, warn };
    const client = await connectQueue(memory({ stateStore: true, track: true }), { logger });
    onTestFinished(() => client.close());
    return { queue: client.queue, warn };
  }

  it.each([
    ['itself', Export, Export, true],
    ['its alias', Export, named('old-export'), true],
    ['another class with its name', Export, named('export'), true],
    ['a subclass', Export, YearlyExport, true],
    ['the alias of a subclass', Export, named('annual-export'), true],
    ['a subclass of a subclass', Export, AuditedExport, true],
    ['its parent', YearlyExport, Export, false],
    ['its sibling', YearlyExport, MonthlyExport, false],
    ['an unrelated class', Export, named('payroll'), false],
  ])('is asked for a job of %s, in a process that registers none', async (_, Asked, Pushed, matches) => {
    const { queue, warn } = await open();
    const id = await queue.push(new Pushed(), { uniqueKey: 'k' });
    expect((await queue.job(id, Asked).status())?.id).toBe(matches ? id : undefined);
    expect((await queue.find('k', Asked))?.id).toBe(matches ? id : undefined);
    expect(await queue.job(id, Asked).cancel()).toBe(matches);
    expect(warn.mock.calls.length === 0).toBe(matches);
  });

  it('is named in one warning with each other class, and in none for an unknown id', async () => {
    const { queue, warn } = await open();
    await outcomesOf(queue.job('no-such-job', Export));
    for (const name of ['payroll', 'payroll', 'invoice']) {
      const id = await queue.push(new (named(name))(), { uniqueKey: name, onDuplicate: 'join' });
      await outcomesOf(queue.job(id, Export));
      await queue.find(name, Export);
    }
    expect(warn.mock.calls.map(([message]) => message)).toEqual([
      expect.stringMatching(/Export.*payroll/),
      expect.stringMatching(/Export.*invoice/),
    ]);
  });

  it('does not let a handle abort a running job of another class', async () => {
    const site = new Site(await memoryServers());
    const [started, finish] = [deferred(), deferred()];
    const job = await site.run(async (_steps, _label, { signal }) => {
      started.resolve();
      await finish.promise;
      return signal.aborted;
    });
    await started.promise;
    await expectMissing(site, job.id);
    finish.resolve();
    expect(await job.result()).toBe(false);
  });

  it('costs no further request', async () => {
    async function requestsWith(jobClass?: typeof Order): Promise<string[]> {
      const site = new Site(await memoryServers());
      const { id } = await site.push({ delaySeconds: 600 });
      const requests: string[] = [];
      const { queue } = site.process({ intercept: (name, call) => (requests.push(name), call()) });
      await outcomesOf(queue.job(id, jobClass));
      return requests;
    }
    const plain = await requestsWith();
    expect(plain).not.toEqual([]);
    expect(await requestsWith(Order)).toEqual(plain);
  });
});
