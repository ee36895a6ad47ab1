import assert from 'node:assert/strict';
import {
  canListQueues,
  keepsFailedJobs,
  PushManyException,
  QueueServerException,
  ServerRefused,
  StaleJobHandleException,
} from '../../contract/index.js';
import { ackOf, type Act, acts } from './acts.js';
import { topic } from './conformance-case.js';
import { at, expectSame, withText } from './expect.js';
import type { Session } from './session.js';

const lostCase = topic('lost', { extend: false, facilities: ['disconnect'] });
const silenceCase = topic('silence', { facilities: ['silence'] });
const refusalCase = topic('refusal', { facilities: ['refuse'] });

/** Loses one part of the settlement of a new job, and then lets its lease end. Returns the job's id. */
async function expectUnknown(session: Session, part: 'request' | 'answer', act: Act): Promise<string> {
  const id = await session.push('a');
  const job = await session.take();
  await session.facility('silence')(part);
  const error = await act(session, job).catch((thrown: unknown) => thrown);
  assert.ok(error instanceof QueueServerException, `Expected an unknown outcome, but got ${error}.`);
  assert.ok(
    !(error instanceof ServerRefused),
    'A request that may have been applied must not be reported as refused.',
  );
  await session.expireLease();
  return id;
}

/** Empties the queue and returns the ids that were in it. Waits for the first `atLeast` jobs, which must arrive. */
async function drain(session: Session, atLeast = 0): Promise<string[]> {
  const ids: string[] = [];
  for (;;) {
    const [item] = ids.length < atLeast ? [await session.poll()] : await session.available(1);
    if (item === undefined) return ids;
    assert.ok('handle' in item, 'The queue must contain only valid jobs.');
    ids.push(item.id);
    await session.settler.ack(item);
  }
}

export const faultCases = [
  // Deliveries that end when their channel closes.
  lostCase('a delivery whose channel was closed is told so, and comes again', async (session) => {
    const job = await session.pushAndTake('a');
    expectSame(job.lost?.aborted, false, 'lost.aborted before the disconnect');
    await session.facility('disconnect')();
    expectSame(job.lost?.aborted, true, 'lost.aborted');
    const again = await session.take();
    expectSame(again.id, job.id, 'the redelivered job');
    expectSame(again.lost?.aborted, false, 'lost.aborted of the new delivery');
    if (session.backend.capabilities.countsCrashes) expectSame(again.attempts, 2, 'attempts');
  }),
  lostCase(
    'crashes, if reported, count only unsettled deliveries, until a failed job is retried',
    async (session) => {
      const { backend } = session;
      const first = await session.pushAndTake('a');
      expectSame(first.crashes, undefined, 'crashes of a new job');
      await session.facility('disconnect')();
      let job = await session.take();
      if (job.crashes === undefined) return;
      expectSame([job.crashes, job.attempts], [1, 1], 'crashes and attempts after a lost delivery');
      await session.facility('disconnect')();
      job = await session.take();
      expectSame(job.crashes, 2, 'crashes after two lost deliveries');
      for (const operation of ['release', 'defer', 'requeue'] as const) {
        await acts[operation](session, job);
        job = await session.take();
        expectSame(job.crashes, 2, `crashes after a ${operation}`);
      }
      if (!keepsFailedJobs(backend)) return;
      await session.fail(job);
      await backend.retryFailed(job.id, session.queue);
      expectSame((await session.take()).crashes, undefined, 'crashes of a retried job');
    },
  ),
  lostCase('an ack settles no delivery that came before it', async (session) => {
    await session.pushAll(['first', 'second']);
    const jobs = await session.takeMany(2);
    await session.settler.ack(withText(jobs, 'second'));
    // This request follows the ack on its channel, so its response proves that the ack arrived.
    await session.expectNothing('one job is reserved and the other was acked');
    await session.facility('disconnect')();
    await session.expectNext('first');
    await session.expectNothing('the job was acked');
  }),
  ...(['ack', 'release', 'fail'] as const).map((operation) =>
    lostCase(`${operation} after its channel was closed is stale and reaches nobody`, async (session) => {
      const job = await session.pushAndTake('a');
      await session.facility('disconnect')();
      const again = await session.take();
      await assert.rejects(() => acts[operation](session, job), StaleJobHandleException);
      await session.expectNothing('the job is still reserved');
      await session.settler.ack(again);
      await session.expectNothing('the job was acked');
    }),
  ),
  ...(['request', 'answer'] as const).flatMap((part) => [
    silenceCase(
      `a push whose ${part} is lost rejects, and never as if nothing had been sent`,
      async (session) => {
        await session.facility('silence')(part);
        await assert.rejects(session.push('a'), QueueServerException);
        assert.ok((await drain(session)).length <= 1, 'The job must be stored at most once.');
        const id = await session.push('b');
        expectSame(await drain(session, 1), [id], 'the next push');
      },
    ),
    ...(['release', 'defer'] as const).map((operation) =>
      silenceCase(
        `a ${operation} whose ${part} is lost is unknown, and the job comes again`,
        async (session) => {
          const id = await expectUnknown(session, part, acts[operation]);
          const ids = await drain(session, 1);
          assert.ok(ids.length >= 1, 'The job must not be lost.');
          expectSame(new Set(ids), new Set([id]), 'the redelivered ids');
        },
      ),
    ),
    silenceCase(
      `a fail whose ${part} is lost is unknown, and the job is kept or comes again`,
      async (session) => {
        const id = await expectUnknown(session, part, acts.fail);
        const { backend } = session;
        const kept = keepsFailedJobs(backend) && (await backend.findFailed(id, session.queue)) !== null;
        const mayBeGone = kept || (part === 'answer' && !keepsFailedJobs(backend));
        assert.ok(mayBeGone || (await drain(session, 1)).includes(id), 'The job must not be lost.');
      },
    ),
    silenceCase(
      `an ack whose ${part} is lost is unknown, and leaves the other deliveries`,
      { facilities: ['silence', 'silenceAck'] },
      async (session) => {
        await expectUnknown(session, part, acts.ack);
        assert.ok((await drain(session)).length <= 1, 'The job must be redelivered at most once.');
        await session.push('b');
        await session.expectNext('b');
      },
    ),
  ]),
  refusalCase(
    'pushMany() answers for each entry when one is refused',
    { atomicPushMany: false },
    async (session) => {
      await session.facility('refuse')(3);
      const failure: unknown = await session.fill(25).catch((error: unknown) => error);
      assert.ok(failure instanceof PushManyException, `Expected a PushManyException, but got ${failure}.`);
      const refused = failure.outcomes.flatMap(({ status }, index) => (status === 'applied' ? [] : [index]));
      expectSame(refused, [3], 'the indexes that were not stored');
      expectSame(at(failure.outcomes, 3).status, 'refused', "the rejected job's outcome");
      const expected = failure.ids.filter((_, index) => index !== 3);
      const stored = (await session.takeMany(24)).map(({ id }) => id);
      expectSame(new Set(stored), new Set(expected), 'the stored ids');
      await session.expectNothing('the rejected job was not stored');
    },
  ),
  refusalCase(
    'a settlement that is refused is named, and the others of its batch are applied',
    async (session) => {
      await session.pushAll(Array.from({ length: 15 }, (_, index) => String(index)));
      const items = await session.items(15);
      await session.facility('refuse')(2);
      const statuses = (await session.backend.settle(items.map(ackOf))).map(({ status }) => status);
      expectSame(
        statuses,
        items.map((_, index) => (index === 2 ? 'refused' : 'applied')),
        'the outcomes',
      );
      await session.expireLease();
      const again = await session.take();
      expectSame(JSON.stringify(again.body), String(at(items, 2).body), 'the redelivered job');
      await session.expectNothing('the others are gone');
    },
  ),
  refusalCase('a settlement that was refused can be sent again', async (session) => {
    const job = await session.pushAndTake('a');
    await session.facility('refuse')(0);
    await assert.rejects(session.settler.ack(job), ServerRefused);
    await session.settler.ack(job);
    await session.expireLease();
    await session.expectNothing('the job was removed');
  }),
  topic('queues')(
    'are not offered where the backend cannot name them',
    { listQueues: false },
    async (session) => {
      expectSame(canListQueues(session.backend), false, 'canListQueues()');
      await assert.rejects(() => session.connection.queues(), { code: 'QUEUE_NOT_ADMINISTRABLE' });
    },
  ),
];
