// @module-tag no-server
import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { FlowProducer, Queue, QueueEvents, Worker } from '../../lib/bullmq.js';
import { eraseAll, linesWith, openProcess, placesOf, STORES } from '../support/erasure.js';
import { deferred, waitFor } from '../support/eventually.js';

const TENANTS = ['acme', 'globex'];

async function open() {
  const store = await STORES.memory();
  const options = { connection: store.backend({ stateStore: true }) };
  const opened = (each) => (onTestFinished(() => each.close(true)), each);
  const events = opened(new QueueEvents('mail', options));
  await events.waitUntilReady();
  return {
    store,
    events,
    process: await openProcess(store),
    queue: opened(new Queue('mail', options)),
    flows: opened(new FlowProducer(options)),
    worker: (processor) => opened(new Worker('mail', processor, { ...options, concurrency: 10 })),
  };
}

test('erase() leaves nothing of the jobs of the BullMQ classes, and keeps the others', async () => {
  const { store, process, queue, flows, events, worker } = await open();
  const running = worker(async (job) => {
    const { tenant, fails } = job.data;
    await job.log(`${tenant}:log`);
    await job.updateProgress({ text: `${tenant}:progress` });
    if (fails) throw new Error(`${tenant}:error`);
    return `${tenant}:result`;
  });
  for (const tenant of TENANTS) {
    const data = (place, more = {}) => ({ tenant, text: `${tenant}:${place}`, ...more });
    const later = { delay: 3_600_000 };
    await (await queue.add('job', data('completed'))).waitUntilFinished(events);
    await (
      await queue.add('job', data('own-id'), { jobId: `id-${tenant.length}` })
    ).waitUntilFinished(events);
    await Promise.all([once(events, 'failed'), queue.add('job', data('failed', { fails: true }))]);
    await queue.add('job', data('delayed'), later);
    await (await queue.add('job', {}, later)).updateData(data('updated'));
    await queue.upsertJobScheduler(
      `scheduler-${tenant.length}`,
      { pattern: '0 3 1 1 *' },
      { data: data('scheduled') },
    );
    await flows.add({
      name: 'parent',
      queueName: 'mail',
      data: data('parent'),
      children: [{ name: 'child', queueName: 'mail', data: data('child'), opts: later }],
    });
  }
  await running.close();
  const others = await placesOf(store, 'globex');
  expect(others).toEqual(
    'child completed delayed error failed log own-id parent progress result scheduled updated'
      .split(' ')
      .map((place) => `globex:${place}`),
  );

  await eraseAll(process, { text: 'acme' });

  expect(await linesWith(store, 'acme')).toEqual([]);
  expect(await placesOf(store, 'globex')).toEqual(others);
  const listed = await queue.getJobs();
  expect(new Set(listed.map(({ data }) => data.tenant))).toEqual(new Set(['globex']));
  expect(await queue.getJobCounts('completed', 'failed')).toEqual({ completed: 2, failed: 1 });
});

test('erase() drops the job that keepLastIfActive holds back', async () => {
  const { store, process, queue, worker } = await open();
  const [gate, started] = [deferred(), []];
  const running = worker((job) => (started.push(job.data.tenant), gate.promise));
  const options = { deduplication: { id: 'report', keepLastIfActive: true } };
  await queue.add('job', { tenant: 'globex' }, options);
  await waitFor('the first job', () => started.length > 0);
  await queue.add('job', { tenant: 'acme' }, options);

  expect(await process.admin.erase({ text: 'acme' })).toEqual({ erased: 1, remaining: [] });

  expect(await linesWith(store, 'acme')).toEqual([]);
  await Promise.all([once(running, 'completed'), gate.resolve()]);
  await Promise.all([once(running, 'completed'), queue.add('job', { tenant: 'last' })]);
  expect(started).toEqual(['globex', 'last']);
});
