// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { ServerRefused } from '../../../lib/contract/index.js';
import { ClearableQueue, FailJobException, Job, QueueSchedules } from '../../../lib/index.js';
import { jobDefinition } from '../../../lib/jobs/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from '../outbox/outbox-fixture.js';
import { type Code, Order, shop, Site, throwing } from './support.js';

const approval =
  (site: Site): Code =>
  async (steps, label) => {
    await site.undoable(steps, label);
    return (await steps.waitFor('go')).data;
  };

async function open(options?: Site['options']) {
  const site = await shop(options);
  site.code = approval(site);
  const { queue, admin } = site.main;
  const go = (id: unknown) =>
    queue
      .job(id as string)
      .signal('go', 7)
      .then(() => site.drain());
  return { site, queue, admin, go, here: { queue: site.name } };
}

it('continues a chain only at the end, and cancels its rest', async () => {
  const { site, queue, go, here } = await open();
  const ids = await queue.chain([new Order('a'), new Order('b'), new LabelledJob('c')], {
    ...here,
    track: true,
  });
  await site.drain();
  expect(site.ran).toEqual(['a']);
  await go(ids[0]);
  await queue
    .job(ids[1] as string)
    .cancel()
    .then(() => site.drain());
  expect([site.ran, (await queue.job(ids[2] as string).status())?.state]).toEqual([
    ['a', 'b', 'undo b'],
    'cancelled',
  ]);
});

it('counts a member only at its end, and undoes it with a cancelled batch', async () => {
  const { site, queue, go, here } = await open();
  const batch = await queue.batch(['a', 'b'].map((label) => ({ job: new Order(label), ...here })));
  await site.drain();
  expect(await batch.status()).toMatchObject({ pending: 2, cancelled: 0 });
  await go(batch.ids[0]);
  await batch.cancel().then(() => site.drain());
  expect(await batch.status()).toMatchObject({ pending: 0, succeeded: 1, cancelled: 1 });
  expect(site.ran).toEqual(['a', 'b', 'undo b']);
});

it.for([1, 2, 3, 4, 5, 6])(
  'undoes a member of a cancelled batch, although request %i for its records is refused',
  async (refused) => {
    const { site, queue, here } = await open();
    const batch = await queue.batch([{ job: new Order('a'), ...here }]);
    await site.drain().then(() => batch.cancel());
    let count = 0;
    const intercept = (name, call, args) =>
      name.startsWith('state.') && JSON.stringify(args).includes(batch.ids[0]) && (count += 1) === refused
        ? Promise.reject(new ServerRefused('Down.'))
        : call();
    await site.drain(site.process({ intercept }));
    await site.pass(60);
    expect(site.ran).toEqual(['a', 'undo a']);
  },
);

describe('a member that an operator retries', () => {
  async function failedMember() {
    const { site, queue, admin, here } = await open();
    site.code = (steps, label) => (label === 'a' ? throwing(new Error('No.'))() : steps.waitFor('go'));
    const batch = await queue.batch(['a', 'b'].map((label) => ({ job: new Order(label), ...here })));
    await site.drain();
    site.code = approval(site);
    const stateOf = async () => [
      (await queue.job(batch.ids[0]).status()).state,
      (await queue.counts(site.name)).failed,
    ];
    return { site, batch, stateOf, retry: () => admin.failed.retry(batch.ids[0], here) };
  }

  it('is undone if its batch is cancelled later', async () => {
    const { site, batch, stateOf, retry } = await failedMember();
    await retry().then(() => site.drain());
    // The worker then knows of the cancellation before it gets the member.
    await site.main.queue.job(batch.ids[1]).signal('go');
    await batch.cancel();
    const worker = site.main.worker({ queues: [site.name] });
    while ((await site.main.queue.counts(site.name)).ready > 0) await worker.processNext(0.001);
    expect([site.ran.filter((name) => name.endsWith('a')), await stateOf()]).toEqual([
      ['a', 'undo a'],
      ['cancelled', 0],
    ]);
  });

  it('stays cancelled if its worker crashes after the undo', async () => {
    const { site, batch, stateOf, retry } = await failedMember();
    await retry().then(() => site.drain());
    await batch.cancel();
    await site.dieAfter(/timeline.*undo/, (process) => site.drain(process));
    await site.pass(100);
    expect(await stateOf()).toEqual(['cancelled', 0]);
  });

  it('loses its steps with a flush once its batch is cancelled', async () => {
    const { site, batch } = await failedMember();
    await batch.cancel().then(() => site.admin.failed.flush(site.here));
    expect(await site.admin.steps.forget(batch.ids[0])).toBe(false);
  });

  it('stays failed if its batch is already cancelled', async () => {
    const { site, batch, stateOf, retry } = await failedMember();
    await batch.cancel().then(() => site.drain());
    await retry().then(() => site.drain());
    expect([site.ran, await stateOf()]).toEqual([[], ['failed', 1]]);
  });
});

it('resumes in the retry of a flow, and passes on its result', async () => {
  const { site, queue, go, here } = await open();
  let work: () => unknown = throwing(new FailJobException('No.'));
  site.code = async (steps, label, delivery) => {
    if (label === 'b') return delivery.results();
    await steps.run('A', site.note('A')).then(() => steps.waitFor('go'));
    return steps.run('B', work);
  };
  const flow = await queue.flow({
    a: { job: new Order('a'), ...here },
    b: { job: new Order('b'), after: ['a'], ...here },
  });
  await site.drain().then(() => go(flow.ids.a));
  work = () => 5;
  await flow.retry().then(() => site.drain());
  expect([await queue.job(flow.ids.b).result(), site.ran]).toEqual([{ a: 5 }, ['A']]);
});

it('holds no limit while it waits, and returns to its group', async () => {
  const { site, go } = await open((queue) => ({
    limits: { [queue]: { concurrency: 1, perGroup: { concurrency: 1 } } },
  }));
  site.code = (steps, _, { group }) => steps.waitFor('go').then(() => group);
  const [, second] = [await site.push({ group: 'g' }), await site.push({ group: 'g' })];
  await site.drain().then(() => go(second.id));
  expect(await second.result()).toBe('g');
});

it('keeps a schedule from overlapping a waiting job', async () => {
  const { site, queue, admin, go, here } = await open();
  await new QueueSchedules(queue).upsert('s', {
    job: new Order('a'),
    everySeconds: 60,
    overlap: 'skip',
    ...here,
  });
  for (let minute = 0; minute < 3; minute += 1) await site.pass(60);
  expect(site.ran).toEqual(['a']);
  await go((await admin.steps.waiting(here)).jobs[0]?.id).then(() => site.pass(60));
  expect(site.ran).toEqual(['a', 'a']);
});

it('undoes the parked and woken jobs of a cleared queue or group', async () => {
  const { site, queue, admin } = await open();
  const woken = await site.push({}, new Order('woken'));
  await site.push({ uniqueKey: 'k' }, new Order('parked'));
  await site.push({ group: 'g' }, new Order('grouped'));
  await site.drain();
  await woken.signal('go');
  const undone = async () => ((site.ran.length = 0), await site.drain(), site.ran);
  expect(await new ClearableQueue(queue).clear(site.name, { state: 'ready' })).toBe(1);
  expect(await undone()).toEqual(['undo woken']);
  expect(await admin.clearGroup(site.name, 'g')).toBe(1);
  expect(await undone()).toEqual(['undo grouped']);
  expect(await new ClearableQueue(queue).clear(site.name)).toBe(1);
  await site.drain().then(() => site.push({ uniqueKey: 'k' }, new Order('next')));
  expect(await undone()).toEqual(['next']);
});

it('does not retry a failed job whose key a waiting job has', async () => {
  const { site, admin } = await open();
  const failed = await site.begin(throwing(new Error('No.')), { uniqueKey: 'k' });
  await site.begin(approval(site), { uniqueKey: 'k' });
  expect([await admin.failed.retry(failed.id), await admin.failed.retryAll()]).toEqual([
    'duplicate',
    { retried: 0, duplicates: 1 },
  ]);
});

it("keeps a child's result after the history has dropped it", async () => {
  const { site, admin } = await open();
  const job = await site.begin((steps) => steps.job('child', new LabelledJob('result')));
  await site.main.worker().processNext(1);
  expect(await admin.history.clear({ queue: 'default' })).toBe(1);
  await site.drain();
  expect(await job.result()).toBe('result');
});

it('stops between steps and at a checkpoint in a graceful shutdown', async () => {
  const { site } = await open();
  let stop = (): void => undefined;
  site.code = async (steps) => {
    await steps.run('A', () => (stop(), site.ran.push('A')));
    await steps.run('B', async ({ cursor = 0, checkpoint, attempt }) => {
      for (let row = cursor as number; row < 2; await checkpoint((row += 1))) {
        site.ran.push(`${row} in ${attempt}`);
        stop();
      }
    });
  };
  const job = await site.push();
  for (const expected of ['A', '0 in 1', '1 in 1']) {
    const worker = site.main.worker({ queues: [site.name] });
    stop = () => worker.stop();
    expect([(await worker.run()).exitCode, site.ran.splice(0)]).toEqual([0, [expected]]);
  }
  await site.drain();
  expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1 });
});

class Before extends LabelledJob {}
Job({ name: 'Order', args: ['label', 'secret'], backoff: 0 })(Before);

it.for([true, false])('keeps the key of a job whose class gains steps (tracked: %s)', async (track) => {
  const { site, queue, go, here } = await open();
  const old = await site.push({ uniqueKey: 'k', track }, new Before('old'));
  await site.main.worker({ queues: [site.name] }).processNext(1);
  expect((await queue.find('k', here))?.id).toBe(old.id);
  const job = await site.push({ uniqueKey: 'k', onDuplicate: 'replace' }, new Order('new'));
  await site.pass(2).then(() => go(job.id));
  expect([await job.result(), site.ran]).toEqual([7, ['new']]);
});

describe('after a rollback, the message from before a tracked job gained steps', () => {
  async function converted(lastRequest: RegExp, track: PushOptions['track'] = true) {
    const { site, go } = await open();
    const old = site.process({ jobs: [Before] });
    old.handler = site.note('old handler');
    const job = await site.push({ track }, new Before('order'));
    const message = await site.servers.jobs.findJob(site.name, job.id);
    await site.dieAfter(lastRequest, (process) => site.drain(process));
    return { site, go, old, job, message };
  }

  it.for(['redelivered', 'duplicated'])('repeats no step if it is %s', async (fate) => {
    // Only the push of a job with a record is ever repeated.
    const track = fate === 'duplicated' ? { retentionSeconds: 3_600 } : true;
    const { site, go, old, job, message } = await converted(/readyAt/, track);
    await site.drain();
    if (fate === 'duplicated') await site.servers.jobs.store([{ ...message, delaySeconds: 0 }]);
    await site.drain(old);
    site.clock.ms += 100_000;
    await site.drain(old);
    expect(site.ran).toEqual(['order']);
    expect(await site.servers.jobs.count(site.name)).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
    await go(job.id);
    expect(await job.result()).toBe(7);
  });

  it.for([0, 1])('is dropped by a broker whose serials count from %i', async (serial) => {
    // On a broker, every tracked job has a record.
    const { site, old, message } = await converted(/readyAt/, { retentionSeconds: 3_600 });
    await site.pass(100);
    const { jobs } = site.servers;
    await jobs.store([{ ...message, delaySeconds: 0 }]);
    const reserve = jobs.reserve.bind(jobs);
    vi.spyOn(jobs, 'reserve').mockImplementation(async (...args) =>
      (await reserve(...args)).map((each) => ({ ...each, header: { ...each.header, serial: serial++ } })),
    );
    for (let deliveries = 0; deliveries < 3; deliveries += 1) {
      await site.drain(old);
      site.clock.ms += 2_000;
    }
    expect(site.ran).toEqual(['order']);
    expect(await jobs.count(site.name)).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
  });

  it('still runs if no other message has replaced it', async () => {
    const { site, old, job } = await converted(/stepsSeconds/);
    site.clock.ms += 100_000;
    await site.drain(old);
    expect([site.ran, await site.stateOf(job)]).toEqual([['old handler'], 'succeeded']);
  });
});

it('keeps its key from a job without steps while it waits', async () => {
  const { site, queue, here } = await open();
  const keyed = { ...here, uniqueKey: 'k' };
  const { id } = await site.push(keyed);
  await site.drain();
  expect(await queue.push(new LabelledJob('dropped'), keyed)).toBeNull();
  expect(await queue.push(new LabelledJob('joined'), { ...keyed, onDuplicate: 'join' })).toBe(id);
  // A released producer asks only the backend.
  const released = site.process();
  Object.assign(released.connection, { keys: null });
  await released.queue.push(new LabelledJob('released'), keyed);
  await site.drain();
  await queue.push(new LabelledJob('replacement'), { ...keyed, onDuplicate: 'replace' });
  await site.pass(2);
  expect(site.ran).toEqual(['order', 'undo order', 'replacement']);
});

it.for(['drop', 'join'])(
  'is a duplicate of a job that takes the key during its push (%s)',
  async (onDuplicate) => {
    const { site, queue, here } = await open();
    const keyed = { ...here, uniqueKey: 'k' };
    let rival;
    vi.spyOn(site.servers.jobs, 'findByKey').mockImplementationOnce(async () => {
      rival = await site.process().queue.push(new LabelledJob('rival'), keyed);
      return null;
    });
    const id = await queue.push(new Order('order'), { ...keyed, onDuplicate });
    expect([id, (await queue.find('k', here)).id]).toEqual([onDuplicate === 'join' ? rival : null, rival]);
  },
);

it('is not joined while it undoes its steps after a failure', async () => {
  const { site } = await open();
  const undo = () =>
    site.push({ uniqueKey: 'k', onDuplicate: 'join' }, new LabelledJob('joining')).then(() => undefined);
  await site.begin((steps) => steps.run('a', () => 1, { undo }).then(throwing(new FailJobException('No.'))), {
    uniqueKey: 'k',
  });
  await site.pass(2);
  expect(site.ran).toEqual(['joining']);
});

it('runs a job that was pushed before its class had steps', async () => {
  const { site, go } = await open();
  const job = await site.push({}, new Before('old'));
  await site.drain().then(() => go(job.id));
  expect(await job.result()).toBe(7);
});

it('is pushed in a transaction, where a waiting job holds its key too', async () => {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  const orm = await openOrm(file);
  const jobs = await openBackend({ orm });
  const site = new Site({ jobs, state: jobs });
  site.code = approval(site);
  const push = () =>
    orm.em
      .fork()
      .transactional((transaction) =>
        site.main.queue.push(new Order('a'), { queue: site.name, uniqueKey: 'k', transaction }),
      );
  const job = site.main.queue.job((await push()) as string);
  await site.drain();
  expect(await push()).toBeNull();
  await job.signal('go', 7).then(() => site.drain());
  expect([await job.result(), await push()]).toEqual([7, expect.any(String)]);
});

it('rejects debounce, ordered groups, reschedule() and complete()', async () => {
  const { site } = await open((queue) => ({
    limits: { [queue]: { perGroup: { concurrency: 1, ordered: true } } },
  }));
  for (const options of [{ debounce: { key: 'k', seconds: 1 } }, { group: 'g' }])
    await expect(site.push(options)).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  await expect((await site.begin(site.code)).reschedule({ delaySeconds: 0 })).rejects.toMatchObject({
    code: 'QUEUE_NOT_ADMINISTRABLE',
  });
  const job = await site.begin((_, __, delivery) => delivery.complete({ transaction: {} }));
  expect((await job.status())?.error?.name).toBe('InvalidStepException');
});

it('takes a signal that was sent while it was in the outbox', async () => {
  const fixture = new OutboxFixture(await memoryOutbox(), { stateStore: 'db' });
  fixture.registry.add(jobDefinition(Order));
  fixture.handler = ({ steps }) => steps.sleep('nap', { seconds: 0.02 }).then(() => steps.waitFor('go'));
  const job = fixture.queue.job(
    (await fixture.queue.push(new Order(''), { ...COMMITTED, uniqueKey: 'k' })) as string,
  );
  await job.signal('go', 7);
  fixture.start();
  expect(await job.result()).toEqual({ name: 'go', data: 7 });
});
