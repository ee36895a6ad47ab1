// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { Steps } from '../../../lib/features/steps/index.js';
import { Job, UnserializableJobException } from '../../../lib/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, childOf, DAY, Order, shop, throwing } from './support.js';

/** A job that has failed or was cancelled, and whose refund has failed. */
async function debtor(state: string, memory = {}, push = {}) {
  const site = await shop(undefined, memory);
  site.down.add('undo charge').add('ship');
  const job = await site.begin(async (steps) => {
    await site.charge(steps);
    await (state === 'failed' ? site.step(steps, 'ship') : steps.waitFor('go'));
  }, push);
  await job.cancel().then(() => site.drain());
  return { site, job, admin: site.admin };
}

/** Another retry of the undos runs to its end during this one, whose caller dies if it changes the status. */
function overtakenRetry(site, job) {
  return new Promise((ended) => {
    let overtaking;
    const intercept = async (name, send, args) => {
      const [reply, request] = [await send(), name === 'state.write' ? JSON.stringify(args) : ''];
      if (/isRetrying/.test(request))
        await (overtaking ??= site.admin.steps.retryUndos(job.id).then(() => site.drain()));
      return /isQueued/.test(request) ? new Promise(ended) : reply;
    };
    void site.process({ intercept }).admin.steps.retryUndos(job.id).then(ended);
  });
}

describe('a failed undo', () => {
  it('is paid before the next round', async () => {
    const { site, job, admin } = await debtor('failed');
    await admin.failed.retry(job.id).then(() => site.drain());
    expect([site.ran, await site.stateOf(job)]).toEqual([['charge'], 'failed']);
    expect((await job.steps()).owed).toMatchObject([{ name: 'charge', error: { message: 'Down.' } }]);
    await site.repair(job);
    expect([site.ran, await site.owed()]).toEqual([['charge', 'undo charge', 'charge', 'ship'], []]);
  });

  it.for(['cancelled', 'flushed', 'not kept'])(
    'is all that a retry runs of a job that was %s',
    async (how) => {
      const { site, job, admin } = await debtor(
        how === 'cancelled' ? how : 'failed',
        how === 'not kept' && { failedJobs: false },
      );
      if (how === 'flushed') await admin.failed.flush();
      await site.pass(20 * DAY);
      expect([await site.stateOf(job), await site.owed()]).toEqual([undefined, ['charge']]);
      site.down.clear();
      await (how === 'not kept' ? admin.steps.retryUndos(job.id) : admin.failed.retryAll());
      await site.drain();
      expect([site.ran, await site.stateOf(job), await site.owed()]).toEqual([
        ['charge', 'undo charge'],
        'cancelled',
        [],
      ]);
    },
  );

  it('is not retried while another job has its key', async () => {
    const { site, job } = await debtor('cancelled', {}, { uniqueKey: 'k' });
    await site.push({ uniqueKey: 'k' });
    expect([await site.repair(job), await site.owed()]).toEqual(['duplicate', ['charge']]);
  });

  it('is given up by forget(), after which no key returns', async () => {
    const { site, job, admin } = await debtor('failed');
    expect([await admin.steps.forget(job.id), await site.owed()]).toEqual([true, []]);
    await admin.failed.retry(job.id).then(() => job.signal('early'));
    await site.repair();
    expect(site.ran).toEqual(['charge', 'charge', 'ship']);
  });

  it('is not reported as retried if a retry of its job has come first', async () => {
    const { site, job } = await debtor('failed');
    let retry;
    const { admin } = site.process({
      async intercept(_, send, args) {
        if (JSON.stringify(args).includes('isRetrying')) await (retry ??= site.admin.failed.retry(job.id));
        return send();
      },
    });
    expect([await admin.steps.retryUndos(job.id), await retry]).toEqual(['missing', 'retried']);
  });

  it('can be retried after a slow retry has crashed halfway', async () => {
    const { site, job } = await debtor('cancelled');
    await overtakenRetry(site, job);
    site.down.clear();
    expect(await site.admin.steps.retryUndos(job.id)).toBe('retried');
    await site.drain();
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('of a child leaves its parent free if it is paid while a slow retry is under way', async () => {
    const site = await shop();
    site.down.add('undo charge').add('ship');
    const job = await site.begin((steps, label) =>
      label === 'order'
        ? steps.job('pay', new Order('pay'), site.here)
        : site.charge(steps).then(() => site.step(steps, 'ship')),
    );
    site.down.clear();
    await overtakenRetry(site, { id: (await job.steps()).steps[0].childId });
    await site.repair(job).then(() => site.passEach(10, 2));
    expect(site.ran).toEqual(['charge', 'undo charge', 'charge', 'ship']);
  });

  it('of a child is paid by its parent, although a slow forget() of an earlier failure ends after it', async () => {
    const site = await shop();
    site.down.add('undo charge').add('ship');
    const job = await site.begin((steps, label) =>
      label === 'order'
        ? steps.job('pay', new Order('pay'), site.here)
        : site.charge(steps).then(() => site.step(steps, 'ship')),
    );
    const child = await childOf(job);
    let failingAgain;
    const intercept = async (name, send) => {
      const reply = await send();
      if (name === 'state.write')
        await (failingAgain ??= site.admin.failed.retry(child.id).then(() => site.drain()));
      return reply;
    };
    await site.process({ intercept }).admin.steps.forget(child.id);
    expect(await site.admin.failed.find(child.id)).not.toBeNull();
    await site.repair(job);
    expect(site.ran).toEqual(['charge', 'charge', 'undo charge', 'charge', 'ship']);
  });

  it('leaves nothing behind if it is forgotten during a retry', async () => {
    const { site, job, admin } = await debtor('cancelled');
    let forgetting;
    const intercept = async (name, send, args) => {
      if (name === 'state.write' && /isQueued/.test(JSON.stringify(args)))
        await (forgetting ??= admin.steps.forget(job.id));
      return send();
    };
    await site.process({ intercept }).admin.steps.retryUndos(job.id);
    await site.drain().then(() => site.pass(10 * DAY));
    expect(await job.status()).toBeNull();
  });

  it('continues from its cursor', async () => {
    const site = await shop();
    const undo = ({ cursor, checkpoint }) =>
      cursor ? site.call(cursor) : checkpoint('second half').then(throwing(new Error('No.')));
    const job = await site.begin((steps) =>
      site.step(steps, 'A', { undo: (_, step) => undo(step) }).then(throwing(new Error('No.'))),
    );
    await site.admin.steps.retryUndos(job.id).then(() => site.drain());
    expect(site.ran).toEqual(['A', 'second half']);
  });

  it('is reported when it expires', async () => {
    const { site, job, admin } = await debtor('cancelled');
    const reports = [];
    site.clock.ms = Number((await admin.steps.owing()).jobs[0].keptUntil);
    await Promise.all((await site.main.connection.timers.poll((report) => reports.push(report))).started);
    expect([reports, await site.owed()]).toMatchObject([
      [{ event: 'job.undo-failed', id: job.id, step: 'charge' }],
      [],
    ]);
  });
});

describe('an undo after a deploy', () => {
  async function deployed(code) {
    const site = await shop();
    const old = (steps) => site.charge(steps).then(() => steps.waitFor('go'));
    const job = await site.begin(old);
    site.code = (steps) => code(steps, site);
    await job.cancel().then(() => site.drain());
    return { site, job, rollBack: () => (site.code = old) };
  }

  it('waits for code that reaches it', async () => {
    const { site, rollBack } = await deployed((steps, { step, charge }) =>
      step(steps, 'new').then(() => charge(steps)),
    );
    expect([await site.owed(), site.main.logged('job.undo-failed').length]).toEqual([['charge'], 1]);
    rollBack();
    await site.pass(30);
    expect([site.ran, await site.owed()]).toEqual([['charge', 'undo charge'], []]);
  });

  it('stays owed if its step has lost the option', async () => {
    const { site, job, rollBack } = await deployed((steps, { step }) => step(steps, 'charge'));
    await site.pass(DAY);
    expect(await job.steps()).toMatchObject({ isUndoing: false, owed: [{ name: 'charge' }] });
    rollBack();
    await site.repair(job);
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('is found behind an added step whose value has stopped the job', async () => {
    const site = await shop();
    const job = await site.begin((steps) => site.charge(steps).then(() => steps.waitFor('go')));
    site.code = async (steps) => {
      if (await steps.run('fraud', () => true, { added: true })) throw new Error('No.');
      await site.charge(steps);
    };
    await job.signal('go').then(() => site.drain());
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('is found behind added steps, which do not run', async () => {
    const { site } = await deployed(async (steps, { step, charge }) => {
      await step(steps, 'new', { added: true });
      await steps.sleep('nap', { seconds: 1, added: true });
      await steps.waitFor('other', { added: true });
      await steps.job('child', new Order(''), { added: true });
      await charge(steps);
    });
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });
});

describe('a class that has lost its steps', () => {
  async function deployed(first = 'charge') {
    const site = await shop();
    const job = await site.begin(async (steps) => {
      if (first === 'charge') await site.charge(steps);
      await steps.waitFor('go');
    });
    class Plain extends LabelledJob {}
    Job({ name: 'Order', args: ['label', 'secret'], backoff: 0 })(Plain);
    const next = site.process({ jobs: [Plain] });
    next.handler = site.note('whole handler');
    return { site, job, runNext: () => site.drain(next) };
  }

  it('leaves a job with finished steps to other workers', async () => {
    const { site, job, runNext } = await deployed();
    await job.signal('go').then(runNext);
    await site.pass(30);
    expect([site.ran, await site.stateOf(job)]).toEqual([['charge'], 'succeeded']);
  });

  it('does not run a cancelled job, whose undo stays owed', async () => {
    const { site, job, runNext } = await deployed();
    await job.cancel().then(runNext);
    expect(await site.owed()).toEqual(['charge']);
    await site.pass(30);
    expect(site.ran).toEqual(['charge', 'undo charge']);
  });

  it('runs a job that has only waited', async () => {
    const { site, job, runNext } = await deployed('nothing');
    await job.signal('go').then(runNext);
    expect(site.ran).toEqual(['whole handler']);
  });
});

describe('crashes', () => {
  it.for([
    ['before the job parks for its undos', /failure/, 'steps'],
    ['between that and the ack', /waking/, 'failed'],
  ])('%s bring no undone key back after forget()', async ([, request, part]) => {
    const site = await shop();
    site.down.add('ship');
    site.code = (steps) => site.charge(steps).then(() => site.step(steps, 'ship'));
    const job = await site.push();
    await site.dieAfter(request, (process) => site.drain(process));
    await site.pass(part === 'steps' ? 100 : 30);
    expect(await site.admin[part].forget(job.id)).toBe(true);
    await site.pass(100).then(() => site.repair());
    expect(site.ran).toEqual(['charge', 'undo charge', ...(part === 'steps' ? ['charge', 'ship'] : [])]);
  });

  it('of one undo leave the others to run', async () => {
    const site = await shop();
    site.code = async (steps) => {
      await site.charge(steps);
      await site.step(steps, 'render', { undo: site.crash });
      throw new Error('No.');
    };
    await site.push().then(() => site.survive());
    expect([site.ran, await site.owed()]).toEqual([['charge', 'render', 'undo charge'], ['render']]);
  });

  it.for([
    ['steps', 'succeeded'],
    ['checkpoints', 'succeeded'],
    ['the same checkpoint', 'failed'],
  ])('after %s leave the job %s', async ([progress, state]) => {
    const site = await shop();
    let crashes = 0;
    site.code = async (steps) => {
      for (let part = 0; part < 7; part += 1)
        await steps.run(`${part}`, async ({ checkpoint }) => {
          if (progress !== 'steps') await checkpoint(progress === 'checkpoints' ? crashes : 1);
          if (progress === 'steps' ? crashes === part : crashes < 7) await ((crashes += 1), site.crash());
        });
    };
    const job = await site.push();
    await site.survive();
    expect(await site.stateOf(job)).toBe(state);
  });
});

it.for(['an entity', 'a crash'])(
  'reports a step that ends with %s, and keeps its key in the next round',
  async (what) => {
    const site = await shop();
    let end = what === 'a crash' ? site.crash : () => new Map();
    site.code = async (steps) => {
      await site.charge(steps, 'reserve');
      await steps.run('charge', ({ idempotencyKey }) => (site.call('charge', idempotencyKey), end()), {
        undo: site.note('refund'),
      });
    };
    const job = await site.push();
    await site.survive();
    expect(await site.owed()).toEqual(['charge']);
    end = () => undefined;
    await site.repair(job);
    expect([site.ran, await site.stateOf(job), await site.owed()]).toEqual([
      ['reserve', 'charge', 'undo reserve', 'reserve'],
      'succeeded',
      [],
    ]);
  },
);

it('reports a step of unknown effect whose failure the handler has caught', async () => {
  const site = await shop();
  const job = await site.begin((steps) =>
    steps.run('charge', () => new Map(), { undo() {} }).catch(() => site.step(steps, 'invoice')),
  );
  expect([await site.stateOf(job), site.main.logged('job.undo-failed')]).toMatchObject([
    'succeeded',
    [{ step: 'charge' }],
  ]);
});

it.for(['flush', 'forget'])(
  'deletes the steps and the failed child of a member with %s(), so that its batch runs neither',
  async (how) => {
    const site = await shop();
    site.down.add('ship');
    site.code = (steps, label) =>
      label === 'order'
        ? steps.job('pay', new Order('pay'), site.here)
        : site.step(steps, 'charge').then(() => site.step(steps, 'ship'));
    const batch = await site.main.queue.batch([{ job: new Order('order'), ...site.here }]);
    await site.drain();
    const { jobs } = await site.admin.failed.list(site.here);
    await site.admin.failed[how](
      how === 'flush' ? site.here : jobs.find(({ job }) => job.args.label === 'order').id,
    );
    site.down.clear();
    await site
      .pass(60)
      .then(() => batch.retry())
      .then(() => site.drain());
    expect([site.ran, (await site.admin.failed.list(site.here)).jobs]).toEqual([['charge'], []]);
    for (const { id } of jobs) {
      const job = site.main.queue.job(id);
      expect(await job.status()).toMatchObject({ state: 'failed', error: null });
      expect((await job.steps())?.steps ?? []).toEqual([]);
    }
  },
);

it('gives a parent the error of a child that was deleted before the parent has read it', async () => {
  const site = await shop();
  const childQueue = `${site.name}-children`;
  const parent = await site.begin((steps, label) =>
    label === 'child'
      ? throwing(new RangeError('No stock.'))()
      : steps.job('ship', new Order('child'), { queue: childQueue }).catch((error) => error.cause.message),
  );
  await site.main.worker({ queues: [childQueue] }).processNext(1);
  const child = site.main.queue.job((await parent.steps()).steps[0].childId);
  expect(await site.admin.failed.forget(child.id)).toBe(true);
  expect(await child.status()).toMatchObject({ state: 'failed', error: null });
  await site.drain();
  expect(await parent.result()).toBe('No stock.');
});

it('ends a cancelled job that a worker claims while the caller of cancel() ends it', async () => {
  const site = await shop();
  const job = await site.begin((steps) => steps.waitFor('go'));
  let claiming;
  const claim = async () => {
    await site.main.connection.feature(Steps).parking.wake(job.id);
    await site.dieAfter(/claimMs.*isQueued|isQueued.*claimMs/, (process) => site.work(site.name, process));
  };
  const intercept = async (_, send, args) => {
    if (/steps-stopped/.test(JSON.stringify(args))) await (claiming ??= claim());
    return send();
  };
  await site.process({ intercept }).queue.job(job.id).cancel();
  await site.passEach(60, 3).then(() => site.pass(10 * DAY));
  expect(await job.status()).toBeNull();
});

it('undoes nothing while another job of the key is running', async () => {
  const site = await shop(undefined, BROKER);
  let ship = async () => site.call('ship');
  site.down.add('ship');
  const code = (steps, label) =>
    label === 'order' ? steps.run('ship', ship) : site.charge(steps).then(() => steps.waitFor('go'));
  await site.begin(code, { uniqueKey: 'k' });
  const second = await site.begin(code, { uniqueKey: 'k' }, new Order('second'));
  // A tool without the state store does not ask who has the key.
  await site.servers.jobs.retryAllFailed(site.name);
  let running;
  const finish = await new Promise<() => void>((started) => {
    ship = () => new Promise((resolve) => started(() => resolve(site.call('shipped'))));
    running = site
      .process()
      .worker({ queues: [site.name] })
      .processNext(0.001);
  });
  await second.cancel().then(() => site.drain());
  finish();
  await running.then(() => site.pass(30));
  expect(site.ran).toEqual(['charge', 'shipped', 'undo charge']);
});

it('repeats a wake-up that the backend has rejected', async () => {
  const site = await shop();
  const job = await site.begin((steps) => steps.waitFor('go'));
  const rejection = [{ status: 'refused', error: new UnserializableJobException('Too large.') }];
  const { queue } = site.process({
    intercept: async (name, call) => (name === 'store' ? rejection : call()),
  });
  await queue.job(job.id).signal('go');
  expect((await site.admin.steps.waiting(site.here)).jobs).toMatchObject([{ rejection: 'Too large.' }]);
  await site.pass(60);
  expect(await site.stateOf(job)).toBe('succeeded');
});

it('keeps a journal exactly as long as its job can be retried', async () => {
  const site = await shop(undefined, { failedJobs: { maxCount: 1, maxAgeSeconds: Infinity } });
  site.down.add('ship');
  const code = (steps, label) => steps.run('A', site.note(label)).then(() => site.step(steps, 'ship'));
  const dropped = await site.begin(code, {}, new Order('dropped'));
  site.clock.ms += 1_000;
  const kept = await site.begin(code, {}, new Order('kept'));
  await site.pass(10);
  expect(await site.admin.steps.forget(dropped.id)).toBe(false);
  for (let day = 0; day < 100; day += 10) await site.pass(10 * DAY);
  // A tool without the state store retries it, behind a backlog.
  await site.admin.pause(site.name);
  await site.servers.jobs.retryFailed(kept.id);
  site.clock.ms += DAY * 1_000;
  await Promise.all((await site.main.connection.timers.poll(() => undefined)).started);
  await site.admin.resume(site.name).then(() => site.repair());
  expect(site.ran).toEqual(['dropped', 'kept', 'ship']);
});
