// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { QueueSchedules } from '../../lib/api/index.js';
import type { NewJob, StateOutcome } from '../../lib/contract/index.js';
import { DeclaredSchedule, Scheduler } from '../../lib/features/schedules/index.js';
import { sleep } from '../../lib/internal/time.js';
import { deferred, eventually } from '../support/eventually.js';
import { firedBy, type Interceptor } from '../support/feature-fixture.js';
import { job, jobs, never, openSite, slow } from '../support/site.js';
import { msUntil, useVirtualTime } from '../support/time.js';

useVirtualTime();

it('adds the children of 200 members in two processes with fewer conflicts than members', async () => {
  const site = await openSite();
  let conflicts = 0;
  const counting: Interceptor = async (name, call) => {
    await sleep(1);
    const result = await call();
    if (name === 'state.write')
      conflicts += (result as StateOutcome[]).filter(({ status }) => status === 'conflict').length;
    return result;
  };
  const batch = await site.queue.batch(jobs(200));
  for (const process of [site.process(counting), site.process(counting)]) {
    process.handler = (delivery, { label }) =>
      label !== 'child' && process.queue.batch(delivery).add([job('child')]);
    process.start({ concurrency: 100 });
  }
  expect(await batch.wait()).toMatchObject({ state: 'succeeded', total: 400 });
  expect(conflicts).toBeLessThan(200);
});

it('cancels a member without waiting for the updates of another batch', async () => {
  const site = await openSite();
  const [busy, quiet] = [
    await site.queue.batch([job()]),
    await site.queue.batch([job()], { track: true, delaySeconds: 60 }),
  ];
  const process = site.process(
    slow(
      3_000,
      (name, [, names]) =>
        name === 'state.read' && site.runs.length > 0 && names.includes(`${busy.id}:states:0`),
    ),
  );
  void process.worker().processNext(1);
  await sleep(100);
  expect(await msUntil(process.queue.job(quiet.ids[0] as string).cancel())).toBeLessThan(1_000);
  expect(await quiet.status()).toMatchObject({ cancelled: 1 });
});

it('searches no whole backlog for the jobs that a debounce replaces', async () => {
  const site = await openSite();
  const searches: unknown[] = [];
  const { queue, connection } = site.process(
    (name, call, [, , search]) => (/^(find|remove)Job$/.test(name) && searches.push(search), call()),
  );
  for (let burst = 0; burst < 4; burst += 1) {
    await queue.push(job(), { debounce: { key: 'doc', seconds: 1 } });
    site.jump(1);
    await firedBy(connection);
  }
  expect([new Set(searches), await queue.size()]).toEqual([new Set(['newest']), 2]);
});

describe('a slow timer', () => {
  const storesSlowJob = (name: string, [stored]: NewJob[][]) =>
    name === 'store' && stored!.some(({ body }) => body.includes('slow'));

  it('delays no other', async () => {
    const site = await openSite();
    const process = site.process((name, call, args) =>
      storesSlowJob(name, args as NewJob[][]) ? never : call(),
    );
    for (const name of ['slow', 'code'])
      process.connection
        .feature(Scheduler)
        .declare(new DeclaredSchedule({ name, everySeconds: 1, job: () => job(name) }));
    await new QueueSchedules(site.queue).upsert('runtime', { everySeconds: 1, job: job('runtime') });
    await site.queue.push(job('slow'), { debounce: { key: 'doc', seconds: 1 } });
    process.start();
    await sleep(4_500);
    expect(site.runs.toSorted()).toEqual([...Array(4).fill('code'), ...Array(4).fill('runtime')]);
  });

  it('is awaited by a graceful stop', async () => {
    const site = await openSite();
    await site.queue.push(job('slow'), { debounce: { key: 'doc', seconds: 0.1 } });
    const worker = site.process(slow(2_000, storesSlowJob)).worker();
    const result = worker.run();
    await sleep(500);
    worker.stop();
    expect([await result, await site.queue.counts()]).toMatchObject([{ exitCode: 0 }, { ready: 1 }]);
  });
});

describe('handlers that wait for other jobs', () => {
  async function run(call: string, options: object, parts = 'default') {
    const site = await openSite();
    const process = site.process();
    const { queue } = process;
    process.handler = async (_, { label }) => {
      if (label === 'part') return;
      if (call === 'wait()') await (await queue.batch([job('part')], { queue: parts })).wait();
      else await queue.job(await queue.push(job('part'), { track: true, queue: parts })).result();
    };
    await queue.pushMany(jobs(2));
    process.start(options);
    await sleep(7_000);
    return process.logged('worker.slots-blocked');
  }

  it.for(['result()', 'wait()'])('are reported once if they hold every slot in %s', async (call) => {
    expect(await run(call, { concurrency: 2 })).toMatchObject([{ level: 'warn', jobs: ['LabelledJob'] }]);
  });

  it('are reported if they hold every slot of their queue', async () => {
    const options = {
      queues: ['default', 'other'],
      concurrency: 5,
      concurrencyByQueue: new Map([['default', 2]]),
    };
    expect(await run('result()', options)).toMatchObject([{ queues: ['default'] }]);
  });

  it('are not reported if other workers run those jobs', async () => {
    expect(await run('result()', { concurrency: 2 }, 'elsewhere')).toEqual([]);
  });

  it('are not suspected because the application waits for a long job', async () => {
    const site = await openSite();
    const mayEnd = deferred();
    site.handler = () => mayEnd.promise;
    site.main.start();
    const id = await site.queue.push(job(), { track: true });
    await eventually('the run', () => site.runs.length === 1);
    await Promise.all([site.queue.job(id).result(), sleep(7_000).then(() => mayEnd.resolve())]);
    expect(site.main.logged('worker.slots-blocked')).toEqual([]);
  });
});
