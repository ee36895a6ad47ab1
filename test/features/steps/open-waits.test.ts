// @module-tag no-server
import { expect, it } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { never } from '../../support/site.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, DAY, manualSite, shop, throwing } from './support.js';

const WAITS = Object.entries({
  signal: (steps) => steps.waitFor('wait'),
  sleep: (steps) => steps.sleep('wait', { seconds: DAY }),
  child: (steps) => steps.job('wait', new LabelledJob('child'), { queue: 'other' }),
  backoff: (steps) => steps.run('wait', throwing(new Error('Down.')), { maxAttempts: 2, backoff: DAY }),
});

/** More ticks than a job in memory needs to park. */
async function manyTicks(): Promise<void> {
  for (let tick = 0; tick < 200; tick += 1) await new Promise(setImmediate);
}

/** Returns a function that stops the worker gracefully. */
function startWorker(site) {
  const worker = site.process().worker({ queues: [site.name] });
  const running = worker.run();
  return () => (worker.stop(), running);
}

it.for(WAITS)('runs the step after an open %s, if the worker crashes between them', async ([, open]) => {
  const site = await shop();
  site.code = async (steps) => {
    const wait = open(steps);
    if (site.ran.push('load') === 1) await manyTicks().then(site.crash);
    await site.step(steps, 'ask');
    await wait;
  };
  await site.push();
  expect([await site.survive(), site.ran]).toEqual([1, ['load', 'load', 'ask']]);
  expect(await site.admin.steps.count(site.name)).toBe(1);
});

it('lets a graceful stop wait until the handler reaches its next step', async () => {
  const site = await shop();
  const loaded = deferred();
  site.code = async (steps) => {
    const wait = steps.waitFor('approval');
    await loaded.promise;
    await site.step(steps, 'ask');
    await wait;
  };
  const job = await site.push();
  const stop = startWorker(site);
  await waitFor('the wait', async () => (await job.steps()).steps.length === 1).then(manyTicks);
  const stopping = stop();
  expect(await site.admin.steps.count(site.name)).toBe(0);
  loaded.resolve();
  await stopping.then(() => site.drain());
  expect(site.ran).toEqual(['ask']);
});

it('parks once the handler awaits a wait that it has opened earlier', async () => {
  const site = await shop();
  await site.begin(async (steps) => {
    const wait = steps.waitFor('approval');
    await manyTicks();
    await wait;
  });
  expect([await site.admin.steps.count(site.name), site.main.opened]).toEqual([1, 1]);
});

it.for(WAITS)('continues a branch next to an awaited %s, after a deploy', async ([, open]) => {
  const site = await shop();
  const code = (load) => (steps) => Promise.all([open(steps), load.then(() => site.step(steps, 'ask'))]);
  site.code = code(never);
  await site.push();
  const stop = startWorker(site);
  await site.parked().then(stop);
  site.code = code(Promise.resolve());
  await site.pass(30);
  expect([site.ran, await site.admin.steps.count(site.name)]).toEqual([['ask'], 1]);
});

it('replays a job only once, however many workers stop', async () => {
  const site = await shop();
  site.code = (steps) => (site.ran.push('start'), steps.waitFor('approval'));
  await site.push();
  for (const starts of [1, 2]) {
    const stop = startWorker(site);
    await waitFor('a start', () => site.ran.length === starts);
    await site.parked().then(stop);
    site.clock.ms += 30_000;
  }
  await site.pass(DAY);
  expect(site.ran).toHaveLength(2);
});

it('signal() returns true if its signal lets the job succeed before the call has ended', async () => {
  const site = await manualSite(undefined, BROKER);
  const order = await site.begin((steps) => steps.waitFor('approval'));
  const intercept = async (name, call) => {
    const result = await call();
    if (name === 'store') await site.work(site.name);
    return result;
  };
  expect(await site.process({ intercept }).queue.job(order.id).signal('approval')).toBe(true);
  expect((await order.status())?.state).toBe('succeeded');
});
