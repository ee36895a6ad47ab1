import type { Provider } from '@nestjs/common';
import { expect, test, vi } from 'vitest';
import { Queue, QueueSchedules } from '../../lib/api/index.js';
import { ConnectionFailed, type StateStoreBackend } from '../../lib/contract/index.js';
import {
  type BackendFactory,
  Handle,
  Job,
  JobDelivery,
  memory,
  provideJobs,
  provideSchedules,
  Sensitive,
} from '../../lib/index.js';
import { drain } from '../../lib/testing.js';
import { deferred, waitFor } from '../support/eventually.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { BoardFixture } from './support/board-fixture.js';
import { QUEUE, SECRET } from './support/jobs.js';

let whileRunning = async (): Promise<void> => undefined;

@Job({ queue: QUEUE, track: true })
class Export {
  constructor(
    readonly label: string,
    @Sensitive() readonly token: string = SECRET,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<object> {
    await delivery.progress(40);
    if (this.label === 'fails') throw new Error(`No access with ${this.token}`);
    if (this.label === 'slow') await whileRunning();
    return { url: `/${this.label}?token=${this.token}` };
  }
}

async function open(providers: Provider[] = [], options = {}, backend = memory({ stateStore: true })) {
  const board = await BoardFixture.open(
    { default: backend },
    [...provideJobs(Export), ...providers],
    options,
  );
  return { board, queue: board.app.get(Queue), schedules: await board.app.resolve(QueueSchedules) };
}

test(
  'a job shows its progress while it runs, and its redacted result afterwards',
  { tags: ['no-server'] },
  async () => {
    const { board, queue } = await open();
    const [started, finish] = [deferred<void>(), deferred<void>()];
    whileRunning = () => (started.resolve(), finish.promise);
    const id = await queue.push(new Export('slow'));
    const draining = drain(board.app);
    await started.promise;
    await vi.waitFor(async () =>
      expect((await board.queue(QUEUE, 'active')).jobs).toMatchObject([{ id, progress: 40 }]),
    );
    finish.resolve();
    await draining;

    const shown = await board.queue(QUEUE, 'completed');
    const job = {
      id,
      name: 'Export',
      returnValue: { url: '/slow?token=[redacted]' },
      finishedOn: expect.any(Number),
    };
    expect(shown).toMatchObject({ counts: { completed: 1, active: 0 }, jobs: [job] });
    expect(await board.job(QUEUE, id)).toMatchObject({ status: 'completed', job });
    expect(JSON.stringify(shown)).not.toContain(SECRET);
    expect((await board.put(`/queues/${QUEUE}/${id}/clean`)).status).toBe(409);
  },
);

test(
  'deleting a waiting job cancels it, and the pages of completed jobs include it, newest first',
  { tags: ['no-server'] },
  async () => {
    const { board, queue } = await open();
    const ids: string[] = [];
    for (const label of ['first', 'deleted', 'third']) {
      const id = await queue.push(new Export(label));
      ids.unshift(id);
      if (label === 'deleted') expect((await board.put(`/queues/${QUEUE}/${id}/clean`)).status).toBe(204);
      await drain(board.app);
      const finishedMs = Date.now();
      await vi.waitUntil(() => Date.now() > finishedMs, { interval: 1 });
    }
    const page = (n: number) => board.queue(QUEUE, 'completed', `&jobsPerPage=2&page=${n}`);

    expect([...(await page(1)).jobs, ...(await page(2)).jobs]).toMatchObject([
      { id: ids[0], opts: { state: 'succeeded' } },
      { id: ids[1], opts: { state: 'cancelled' }, isFailed: false },
      { id: ids[2] },
    ]);
  },
);

test(
  'a job is found only in its own queue, and not after an operator has deleted it from the failed jobs',
  { tags: ['no-server'] },
  async () => {
    const { board, queue } = await open([], { queues: { default: ['other'] } });
    const [succeeded, failed] = [await queue.push(new Export('ok')), await queue.push(new Export('fails'))];
    await drain(board.app);
    expect((await board.queue(QUEUE, 'failed')).jobs).toMatchObject([{ id: failed, progress: 40 }]);
    await board.put(`/queues/${QUEUE}/${failed}/clean`);

    for (const path of [`other/${succeeded}`, `${QUEUE}/${failed}`, `${QUEUE}/no-such-id`])
      expect((await board.ask('GET', `/queues/${path}`)).status, path).toBe(404);
  },
);

test(
  'a backend that cannot list jobs shows tracked failures from the history, and cancels a job by id',
  { tags: ['no-server'] },
  async () => {
    const limited: BackendFactory = async (context) => {
      const backend = await memory({ stateStore: true })(context);
      return Object.assign(backend, {
        capabilities: { ...backend.capabilities, browse: false, failedJobs: 'no' },
      });
    };
    const { board, queue } = await open([], {}, limited);
    const failed = await queue.push(new Export('fails'));
    await drain(board.app);
    const waiting = await queue.push(new Export('waits'));

    expect(await board.queue(QUEUE, 'failed')).toMatchObject({
      counts: { failed: 1 },
      allowRetries: false,
      jobs: [{ id: failed, failedReason: 'Error: No access with [redacted]' }],
    });
    expect(await board.job(QUEUE, waiting)).toMatchObject({ status: 'waiting' });
    expect((await board.put(`/queues/${QUEUE}/${waiting}/clean`)).status).toBe(204);
    expect(await queue.job(waiting).status()).toMatchObject({ state: 'cancelled' });
  },
);

test(
  'schedules are listed without arguments, and only a run-time one can be removed',
  { tags: ['no-server'] },
  async () => {
    const declared = provideSchedules({
      name: 'nightly',
      cron: '0 3 * * *',
      timeZone: 'Europe/Berlin',
      job: () => new Export('nightly'),
    });
    const { board, schedules } = await open(declared, { queues: { default: ['other'] } });
    const { nextRunAt } = await schedules.upsert('digest', { everySeconds: 60, job: new Export('digest') });
    const lastRunJobId = await schedules.runNow('digest');

    const { text } = await board.ask('GET', '/job-schedulers');
    expect(JSON.parse(text).schedulers).toMatchObject([
      {
        id: 'digest',
        queueName: QUEUE,
        name: 'Export',
        every: 60_000,
        next: nextRunAt?.getTime(),
        lastRunJobId,
      },
      { id: 'nightly', pattern: '0 3 * * *', tz: 'Europe/Berlin' },
    ]);
    expect(text).not.toContain(SECRET);
    expect(await board.queues()).toMatchObject([{ jobSchedulerCount: 2 }, { jobSchedulerCount: 0 }]);

    const remove = async (queue: string, name: string) =>
      (await board.put(`/queues/${queue}/job-schedulers/${name}/remove`)).status;
    expect(await remove('other', 'digest')).toBe(404);
    expect(await remove(QUEUE, 'nightly')).toBe(400);
    expect(await remove(QUEUE, 'digest')).toBe(204);
    expect((await schedules.list()).schedules).toMatchObject([{ name: 'nightly' }]);
  },
);

test('a read-only dashboard cannot remove a schedule', { tags: ['no-server'] }, async () => {
  const { board, schedules } = await open([], { readOnly: true });
  await schedules.upsert('digest', { everySeconds: 60, job: new Export('digest') });
  expect((await board.put(`/queues/${QUEUE}/job-schedulers/digest/remove`)).status).toBe(405);
  expect(await schedules.get('digest')).not.toBeNull();
});

test(
  'while the state store is down, stored jobs are still shown, and its error is not',
  { tags: ['no-server'] },
  async () => {
    const { board, queue } = await open();
    const id = await queue.push(new Export('waits'));
    const before = await board.queue(QUEUE);
    const store = (queue.connection.backend as StateStoreBackend).stateStore();
    const spies = (['read', 'lookUp', 'list', 'count'] as const).map((method) =>
      vi.spyOn(store, method).mockRejectedValue(new ConnectionFailed('db.internal did not respond')),
    );

    const shown = await board.queue(QUEUE);
    expect(shown).toMatchObject({ counts: { waiting: 1, completed: 0 }, jobs: [{ id }] });
    expect(shown.description).not.toBe(before.description);
    expect(JSON.stringify(shown)).not.toContain('db.internal');

    for (const spy of spies) spy.mockRestore();
    expect(await board.queue(QUEUE)).toEqual(before);
  },
);

describeOnEachSite('the dashboard', (servers) => {
  test('shows a result, a failure and a schedule', async () => {
    const { jobs, state } = servers;
    Object.assign(jobs, { featureOptions: { stateStore: jobs === state || 'state' } });
    const connections = { default: () => jobs, ...(jobs !== state && { state: () => state }) };
    const board = await BoardFixture.open(connections, provideJobs(Export), {
      worker: { pollTimeoutSeconds: 1 },
    });
    const queue = board.app.get(Queue);
    await (
      await board.app.resolve(QueueSchedules)
    ).upsert('digest', { everySeconds: 3_600, job: new Export('digest') });
    const [succeeded, failed] = [await queue.push(new Export('ok')), await queue.push(new Export('fails'))];

    const shown = await waitFor('both jobs to be listed as finished', async () => {
      const latest = await board.queue(QUEUE);
      const isSettled =
        latest.jobs.length === 2 && latest.jobs[1]?.isFailed && latest.counts['completed'] === 1;
      return isSettled && latest.counts['failed'] === 1 ? latest : undefined;
    });
    expect(shown).toMatchObject({
      jobSchedulerCount: 1,
      jobs: [
        { id: succeeded, returnValue: { url: '/ok?token=[redacted]' } },
        { id: failed, progress: 40 },
      ],
    });
    expect(JSON.stringify(shown)).not.toContain(SECRET);
  });
});

test(
  'a job names its batch or flow, and deleting the last member ends its batch',
  { tags: ['no-server'] },
  async () => {
    const { board, queue } = await open();
    const flow = await queue.flow({
      first: new Export('fails'),
      second: { job: new Export('b'), after: ['first'] },
    });
    await drain(board.app);
    const batch = await queue.batch([new Export('a')]);
    expect((await board.queue(QUEUE, 'waiting')).jobs).toMatchObject([{ opts: { batch: batch.id } }]);
    const [failed] = (await board.queue(QUEUE, 'failed')).jobs;
    expect(failed).toMatchObject({ opts: { flow: flow.id, node: 'first' } });

    await board.put(`/queues/${QUEUE}/${batch.ids[0]}/clean`);
    expect(await batch.wait()).toMatchObject({ state: 'failed', reason: 'members-cancelled' });
  },
);
