// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { Steps } from '../../../lib/features/steps/index.js';
import { PAGES } from '../../../lib/features/steps/journal.js';
import { Records } from '../../../lib/state/index.js';
import { deferred } from '../../support/eventually.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, jobWithSteps, Order, shop, type Site } from './support.js';

const UNDONE = ['charge', 'undo charge'];

describe.for([
  ['a database', 'kept', {}],
  ['a broker', 'kept', BROKER],
  ['a broker', 'dropped', BROKER],
])('on %s, with the status %s', ([, status, memory]) => {
  /** Runs an order, and keeps the last message of each job. */
  async function order(...down: string[]) {
    const site = await shop(() => ({ history: { maxAgeSeconds: 600 } }), memory);
    const { jobs } = site.servers;
    const [reserve, messages] = [jobs.reserve.bind(jobs), {}];
    jobs.reserve = async (...request) => {
      const items = await reserve(...request);
      for (const { header, body } of items) messages[JSON.parse(body).args.label] = { header, body };
      return items;
    };
    for (const name of down) site.down.add(name);
    const job = await site.begin((steps) =>
      site.charge(steps).then(() => steps.job('ship', new LabelledJob('ship'), site.here)),
    );
    site.down.clear();
    await site.pass(status === 'kept' ? 100 : 1_000);
    expect((await job.status()) === null).toBe(status === 'dropped');
    const idOf = (label: string) => JSON.parse(messages[label].body).id;
    /** A requeue gives the second message the serial of a retried job. */
    const repeat = async (label: string) => {
      await jobs.store([{ id: idOf(label), ...site.here, ...messages[label], delaySeconds: 0 }]);
      const [{ receipt }] = await reserve([site.name], 1);
      await jobs.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 0 }]);
      await site.drain();
    };
    return { site, job, jobs, idOf, repeat };
  }

  it.for(['order', 'ship'])('a second message of the job "%s" restarts no undone order', async (label) => {
    const { site, jobs, idOf, repeat } = await order('ship');
    await jobs.forgetFailed(idOf(label));
    await repeat(label);
    expect(site.ran).toEqual(UNDONE);
  });

  it('a second message ships nothing for an undone order that was forgotten', async () => {
    const { site, job, repeat } = await order('ship');
    await site.admin.failed.forget(job.id, site.here);
    await repeat('ship').then(() => site.repair());
    expect(site.ran).toEqual(UNDONE);
  });

  it('a second message repeats nothing of an order that has succeeded', async () => {
    const { site, repeat } = await order();
    await repeat('order');
    expect(site.ran).toEqual(['charge', 'ship']);
  });

  it('a tool without the state store can still retry an undone order', async () => {
    const { site, job, jobs, repeat } = await order('ship');
    await repeat('order');
    await jobs.retryAllFailed(site.name).then(() => site.drain());
    expect([site.ran, await site.stateOf(job)]).toEqual([[...UNDONE, 'charge', 'ship'], 'succeeded']);
  });
});

it('an outdated message does not restart a cancelled child whose parent has left the failed jobs', async () => {
  const site = await shop(() => ({ history: { maxAgeSeconds: 5 } }), { failedJobs: { maxCount: 1 } });
  const { jobs } = site.servers;
  const reserve = vi.spyOn(jobs, 'reserve');
  site.down.add('ship');
  await site.begin(async (steps, label) => {
    if (label === 'pay')
      return steps
        .sleep('nap', { seconds: 1 })
        .then(() => site.step(steps, 'pay'))
        .then(() => steps.waitFor('go'));
    const ship = steps.sleep('nap', { seconds: 5 }).then(() => site.step(steps, 'ship'));
    await Promise.all([steps.job('pay', new Order('pay'), site.here), ship]);
  });
  await site.passEach(2, 4);
  const items = (await Promise.all(reserve.mock.results.map(({ value }) => value))).flat();
  const { header, body } = items.findLast((item) => JSON.parse(item.body).args.label === 'pay');
  await site.push({}, new LabelledJob('ship')).then(() => site.drain());
  await site.passEach(30, 6);
  await jobs.store([{ id: JSON.parse(body).id, ...site.here, header, body, delaySeconds: 0 }]);
  await site.passEach(2, 2);
  expect(await site.stateOf({ id: JSON.parse(body).id })).toBeUndefined();
});

it('the first message of a resumed child does not bring back a status that the history has dropped', async () => {
  const site = await shop(() => ({ history: { maxAgeSeconds: 5 } }));
  site.down.add('ship');
  site.code = (steps) => steps.job('ship', new LabelledJob('ship'), { queue: 'other', maxAttempts: 1 });
  const job = await site.begin(site.code);
  const ship = (process = site.main) => process.worker({ queues: ['other'] }).processNext(0.001);
  await site.dieAfter(/"steps-child".*"failed/, ship);
  await site.main.connection.feature(Steps).parking.wake(job.id);
  await site.drain().then(() => site.repair(job));
  await ship().then(() => site.drain());
  const [{ childId }] = (await job.steps()).steps;
  await site.pass(100).then(() => ship());
  expect([site.ran, await site.stateOf({ id: childId })]).toEqual([['ship'], undefined]);
  expect(await site.servers.jobs.count('other')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
});

it('lists a failure that version 0.3.0 has recorded but not settled, also without its status', async () => {
  const site = await shop(() => ({ history: { maxAgeSeconds: 60 } }));
  site.down.add('ship');
  const job = await site.begin((steps) =>
    steps.sleep('nap', { seconds: 1 }).then(() => site.step(steps, 'ship')),
  );
  site.clock.ms += 1_000;
  await site.dieAfter(/isGuarded/, (process) => site.drain(process));
  const { parking, tracker } = site.main.connection.feature(Steps);
  await tracker.records.unsettled.update(job.id, () => null);
  await parking.records.update(job.id, (run) => ({ ...run, isGuarded: undefined }));
  await site.pass(1_000);
  expect(await site.main.queue.counts(site.name)).toMatchObject({ failed: 1 });
});

it('ends a cancelled job although an outdated message claims it at the last moment', async () => {
  const site = await shop();
  const job = await site.begin((steps) => site.charge(steps).then(() => steps.waitFor('go')));
  await job.cancel();
  const { records } = site.main.connection.feature(Steps).tracker;
  let claiming;
  const intercept = async (_, send, args) => {
    if (JSON.stringify(args).includes('timeline'))
      await (claiming ??= records.update(job.id, (record) => ({ ...record, run: 'outdated' })));
    return send();
  };
  await site.drain(site.process({ intercept })).then(() => site.pass(10));
  expect([site.ran, (await job.steps()).isUndoing]).toEqual([UNDONE, false]);
});

describe('a worker that was frozen while its job failed and was forgotten', () => {
  /** Holds up a new worker at the matching requests, or at their replies. Returns a function that thaws it and waits for the rest of its delivery. */
  async function freeze(
    site: Site,
    write: RegExp,
    { isSent = false, call = /^state.write/, lost = undefined } = {},
  ) {
    const [frozen, thawed] = [deferred(), deferred()];
    const intercept = async (name, send, args) => {
      if (name === 'reserve') return (await send()).map((item) => ({ ...item, lost }));
      if (!call.test(name) || !write.test(JSON.stringify(args))) return send();
      const reply = isSent ? await send() : undefined;
      frozen.resolve(send);
      return thawed.promise.then(() => reply ?? send());
    };
    const delivery = site
      .process({ intercept })
      .worker({ queues: [site.name] })
      .processNext(1);
    const sendFirst = await frozen.promise;
    return (fate = 'continues') => (fate === 'dies' ? sendFirst() : (thawed.resolve(), delivery));
  }

  /** Moves the clock by which a worker measures its delivery. */
  function later(ms: number, action: () => Promise<unknown>) {
    const now = performance.now.bind(performance);
    const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + ms);
    return action().finally(() => spy.mockRestore());
  }

  /** Freezes the first delivery of a job, or of its retry, and lets another worker fail the job. */
  async function frozenAt(
    write: RegExp,
    { hasUndo = true, isRetry = false, isSent = false } = {},
    memory = {},
  ) {
    const site = await shop(undefined, memory);
    site.code = async (steps) => {
      if (hasUndo) await site.charge(steps);
      await site.step(steps, 'pack');
      await steps.sleep('nap', { seconds: 1 });
      await site.step(steps, 'ship');
    };
    site.down.add('ship');
    const job = await site.push();
    if (isRetry) await site.passEach(100, 2).then(() => site.admin.failed.retry(job.id, site.here));
    const thaw = await freeze(site, write, { isSent });
    await site.passEach(100, 2);
    expect(site.ran.splice(0)).toEqual(hasUndo ? ['charge', 'pack', 'undo charge'] : ['pack']);
    return { site, job, thaw };
  }

  it.for([true, false])('does not bring the job back (with an undo: %s)', async (hasUndo) => {
    const { site, job, thaw } = await frozenAt(/parkedAt/, { hasUndo });
    await site.admin.failed.forget(job.id, site.here);
    site.down.clear();
    await thaw();
    await site.passEach(100, 2);
    expect(site.ran).toEqual([]);
    expect(await site.main.queue.counts(site.name)).toMatchObject({ delayed: 0, failed: 0 });
    expect((await site.main.connection.feature(Steps).parking.records.read(job.id)).value).toBeNull();
  });

  it.for(['charge', 'pack'])('does not add its step %s to the retry of the job', async (step) => {
    const { site, job, thaw } = await frozenAt(new RegExp(`steps-page.*${step}`));
    await site.admin.steps.forget(job.id);
    await thaw();
    await site.repair(job).then(() => site.pass(2));
    expect([site.ran, await site.stateOf(job)]).toEqual([['charge', 'pack', 'ship'], 'succeeded']);
  });

  it.for(['continues', 'dies'])(
    'does not affect the retry with its copy of the job, if it then %s',
    async (fate) => {
      const { site, job, thaw } = await frozenAt(/checkAt/);
      await site.admin.steps.forget(job.id);
      await thaw(fate);
      await site.repair(job).then(() => site.pass(2));
      expect([site.ran, await site.stateOf(job)]).toEqual([['charge', 'pack', 'ship'], 'succeeded']);
    },
  );

  it('keeps no copy of the job if it has only just claimed it', async () => {
    const { site, job, thaw } = await frozenAt(/running/, { isSent: true }, BROKER);
    await site.admin.failed.forget(job.id, site.here);
    await later(1_000, thaw);
    expect((await site.main.connection.feature(Steps).parking.records.read(job.id)).value).toBeNull();
  });

  it.for(['lease', 'channel'])(
    'does not bring back a job that was pushed before its class had steps, once its %s has ended',
    async (ended) => {
      const site = await shop();
      const Plain = jobWithSteps('Order', { steps: undefined });
      const id = await site.process({ jobs: [Plain] }).queue.push(new Plain('order'), site.here);
      site.code = (steps) => site.step(steps, 'ship');
      site.down.add('ship');
      const channel = new AbortController();
      const thaw = await freeze(site, new RegExp(id), { call: /^state/, lost: channel.signal });
      if (ended === 'channel') channel.abort(new Error('The channel has closed.'));
      await site.passEach(100, 2);
      expect(await site.admin.failed.forget(id, site.here)).toBe(true);
      await later(ended === 'lease' ? 200_000 : 0, thaw).then(() => site.passEach(100, 2));
      expect(await site.main.queue.counts(site.name)).toMatchObject({ ready: 0, delayed: 0, failed: 0 });
    },
  );

  describe('as it first parked the job', () => {
    async function frozenAtFirstParking() {
      const site = await shop(() => ({ history: { maxAgeSeconds: 600 } }));
      const keys: string[] = [];
      site.code = async (steps) => {
        await steps.sleep('nap', { seconds: 1 });
        await steps.run('charge', ({ idempotencyKey }) => keys.push(idempotencyKey), { undo: () => {} });
        await site.step(steps, 'ship');
      };
      site.down.add('ship');
      const job = await site.push();
      const thaw = await freeze(site, /parkedAt/);
      await site.passEach(100, 2);
      site.down.clear();
      return { site, job, thaw, keys };
    }

    it.for([0, 1_000])('does not bring the job back if it dies %d s later', async (seconds) => {
      const { site, job, thaw, keys } = await frozenAtFirstParking();
      await site.admin.failed.forget(job.id, site.here).then(() => site.pass(seconds));
      await thaw('dies').then(() => site.passEach(100, 3));
      expect([keys.length, site.ran]).toEqual([1, []]);
      expect(await site.main.queue.counts(site.name)).toMatchObject({ delayed: 0, failed: 0 });
    });

    it.for([
      ['continues', false],
      ['dies', false],
      ['continues', true],
    ])('gives the retry no undone key if it %s (with a signal: %s)', async ([fate, hasSignal]) => {
      const { site, job, thaw, keys } = await frozenAtFirstParking();
      await site.admin.steps.forget(job.id).then(() => site.admin.failed.retry(job.id, site.here));
      if (hasSignal) await job.signal('go');
      await thaw(fate).then(() => site.passEach(100, 3));
      expect([new Set(keys).size, site.ran, await site.stateOf(job)]).toEqual([2, ['ship'], 'succeeded']);
    });

    it('does not repeat a retry that has succeeded without parking', async () => {
      const { site, job, thaw } = await frozenAtFirstParking();
      site.code = (steps) => site.step(steps, 'ship');
      await site.admin.steps.forget(job.id).then(() => site.repair(job));
      await site.pass(1_000).then(() => thaw());
      await site.passEach(100, 3);
      expect(site.ran).toEqual(['ship']);
    });
  });

  it('does not overwrite the steps of a later retry', async () => {
    const { site, job, thaw } = await frozenAt(/steps-page/, { hasUndo: false, isRetry: true });
    await site.admin.steps.forget(job.id);
    site.code = async (steps) => {
      for (const name of ['pack', 'label']) await steps.run(name, site.note(name));
      await steps.sleep('nap', { seconds: 1 });
    };
    await site.repair(job);
    await thaw();
    await site.passEach(100, 2);
    expect([site.ran, await site.stateOf(job)]).toEqual([['pack', 'label'], 'succeeded']);
  });
});

it('parks the retry of a forgotten job that gets a signal in its first delivery', async () => {
  const site = await shop();
  site.down.add('ship');
  const job = await site.begin(async (steps) => {
    await steps.run('ask', () => site.down.size === 0 && job.signal('go'));
    await steps.sleep('nap', { seconds: 1 });
    await site.step(steps, 'ship');
  });
  await site.passEach(100, 2).then(() => site.admin.steps.forget(job.id));
  await site.repair(job).then(() => site.passEach(100, 2));
  expect([site.ran, await site.stateOf(job)]).toEqual([['ship'], 'succeeded']);
});

it('forgets all steps of a job that started afresh and was continued by version 0.3.0', async () => {
  const site = await shop();
  site.down.add('ship');
  const job = await site.begin((steps) => site.step(steps, 'pack').then(() => site.step(steps, 'ship')));
  await site.admin.steps.forget(job.id);
  await site.admin.failed.retry(job.id, site.here).then(() => site.drain());
  const { parking } = site.main.connection.feature(Steps);
  const pages = new Records(() => parking.records.client, PAGES);
  const { extent, deadlineAt } = await parking.readJournal(job.id);
  const last = `${job.id}:${extent.length}`;
  await pages.client.write(pages.creationOf(last, { writer: 'released', deadlineAt, entries: [] }));
  await site.admin.steps.forget(job.id);
  for (const page of [`${job.id}:0`, last]) expect((await pages.read(page)).value).toBeNull();
});

it('a wake-up that meets the claim of another delivery returns soon, however long the lease is', async () => {
  const site = await shop(undefined, { leaseSeconds: 3_600 });
  const [started, finished] = [deferred(), deferred()];
  const job = await site.begin(async (steps) => {
    await steps.waitFor('go', { timeoutSeconds: 60 });
    await steps.run('ship', () => (started.resolve(), finished.promise));
  });
  const { jobs } = site.servers;
  await job.signal('go');
  const wakeUp = await jobs.findJob(site.name, job.id);
  const first = site.drain(site.process());
  await started.promise;
  await jobs.store([{ ...wakeUp, delaySeconds: 0 }]);
  await site.drain();
  expect(await jobs.count(site.name)).toMatchObject({ ready: 0, delayed: 1 });
  site.clock.ms += 10_000;
  expect(await jobs.count(site.name)).toMatchObject({ ready: 1, delayed: 0 });
  finished.resolve();
  await first;
});
