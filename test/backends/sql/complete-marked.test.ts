import { expect, it } from 'vitest';
import { Destination } from '../../../lib/cli/move/destination.js';
import { moveAllReady } from '../../../lib/cli/move/move-jobs.js';
import { MoveTally } from '../../../lib/cli/move/move-tally.js';
import type { CompletingBackend, QueuedJob } from '../../../lib/contract/index.js';
import { QueueConsumer } from '../../../lib/api/index.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import {
  backend,
  counts,
  DECLINED,
  describeWithPayments,
  EMPTY,
  expireClaims,
  expireLeases,
  open,
  orm,
  pay,
  payments,
  rollBack,
  runUntilFrozen,
  ShortLease,
} from '../../support/sql/payments.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

/** Lets a worker commit the next job and die before the ack. Returns the job, which is reserved again. */
async function crashAfterCommit(): Promise<QueuedJob> {
  await runUntilFrozen((delivery, { label }, freeze) => pay(delivery, label, { result: 7 }).then(freeze));
  await expireLeases();
  await expireClaims();
  return (await open().connection.reserve(['default'], 1))[0] as QueuedJob;
}

/** Returns a process whose queue has a completed job that is ready, with one more step in its chain. */
async function withCompletedJob(track = true) {
  const app = open();
  const [id = ''] = await app.queue.chain([{ job: new LabelledJob('a'), track }, new LabelledJob('b')]);
  await app.connection.settler.requeue(await crashAfterCommit());
  return { app, id };
}

async function expectChainToFinish(app: ReturnType<typeof open>): Promise<void> {
  while ((await counts()).ready > 0) await app.runNext();
  expect([await payments(), app.begun]).toEqual([['a', 'b'], ['b']]);
  expect(await counts()).toMatchObject(EMPTY);
}

describeWithPayments('a job that complete() has marked', () => {
  it('is marked once, only by a commit, and only by the delivery that holds it', async () => {
    const app = open();
    await app.push('a');
    const [job] = (await app.connection.reserve(['default'], 1)) as [QueuedJob];
    const sql = backend as Required<CompletingBackend>;
    const mark = (body: string, end?: () => Promise<never>) =>
      orm.em.fork().transactional(async (transaction) => {
        const isMarked = await sql.markCompleted(job, body, transaction);
        await end?.();
        return isMarked;
      });
    await expect(mark('undone', rollBack)).rejects.toBe(DECLINED);
    expect(await sql.completionState(job)).toBe('rolled-back');
    expect([await mark('first'), await mark('second')]).toEqual([true, false]);
    expect(await sql.completionState(job)).toBe('committed');

    // The delivery knows only the old body, and its settlement must not bring that back.
    await app.connection.settler.fail(job, DECLINED);
    expect([await sql.completionState(job), await mark('late')]).toEqual(['lost', false]);
    await app.admin.failed.retry(job.id);
    const [item] = await sql.reserve(['default'], 1);
    expect([item?.header?.v, Buffer.from(item?.body ?? '').toString()]).toEqual([2, 'first']);
  });

  it.for([true, false])('cannot be removed (tracked: %s)', async (track) => {
    const { app, id } = await withCompletedJob(track);
    expect(await app.admin.browse.remove('default', id)).toBe(false);
    await expectChainToFinish(app);
  });

  it('cannot be cancelled', async () => {
    const app = open(async (delivery, { label }) => {
      await pay(delivery, label);
      return app.queue.job(delivery.id).cancel();
    });
    const id = (await app.push('a', { track: true })) as string;
    await app.runNext();
    expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', result: false });
  });

  it.for(['its worker', 'the next worker'])(
    'is reported by %s as succeeded if a cancellation did not see the commit',
    async (reporter) => {
      const blind = open(undefined, (name, call) =>
        name === 'preventCompletion' ? Promise.resolve(true) : call(),
      );
      const app = open();
      const [id = ''] = await app.queue.chain([
        { job: new LabelledJob('a'), track: true },
        new LabelledJob('b'),
      ]);
      const cancel = async () => expect(await blind.queue.job(id).cancel()).toBe(true);
      if (reporter === 'its worker')
        await open((each) => pay(each, 'a', { result: 7 }).then(cancel)).runNext();
      else await app.connection.settler.requeue(await crashAfterCommit()).then(cancel);
      await expectChainToFinish(app);
      expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', result: 7 });
    },
  );

  it.for(['pop', 'reserve'])('is acked and left out by %s() of QueueConsumer', async (call) => {
    const { app, id } = await withCompletedJob();
    const consumer = new QueueConsumer(app.queue);
    const [job] =
      call === 'pop' ? [await consumer.pop(30, ['default'])] : await consumer.reserve(['default'], 5);
    expect((job as QueuedJob).args).toMatchObject({ label: 'b' });
    expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', result: 7, attempts: 1 });
  });

  it('passes its result on in a flow when QueueConsumer acks it', async () => {
    const app = open();
    const flow = await app.queue.flow({ a: new LabelledJob('a') });
    await app.connection.settler.requeue(await crashAfterCommit());
    expect(await new QueueConsumer(app.queue).reserve(['default'], 1)).toEqual([]);
    expect(await flow.results()).toEqual({ a: 7 });
  });

  it('succeeds beyond the crash limit, in a worker that does not know its class', async () => {
    const app = open();
    await app.queue.chain([new ShortLease('a'), new LabelledJob('b')]);
    await crashAfterCommit();
    await expireLeases();
    const other = new FeatureFixture({ jobs: backend, state: backend });
    await other.worker({ crashAllowance: 0, schemaGraceSeconds: 0 }).processNext(30);
    await expectChainToFinish(app);
  });

  it('is not run by the connection that it is moved to', async () => {
    await withCompletedJob(false);
    const servers = await memoryServers();
    const move = { tally: new MoveTally('default'), stop: new AbortController().signal, onBatch() {} };
    const source = new FeatureFixture({ jobs: backend, state: backend }).connection;
    await moveAllReady(backend, new Destination(source, servers.jobs, move.tally), move, 1);
    const other = new FeatureFixture(servers);
    while (await other.worker().processNext(0.01));
    expect(other.begun).toEqual(['b']);
  });
});
