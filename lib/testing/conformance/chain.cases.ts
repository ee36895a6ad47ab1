import assert from 'node:assert/strict';
import { StaleJobHandleException } from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { expectSame, textOf } from './expect.js';
import { storeOf } from './failed.cases.js';
import { Note } from './fixtures.js';
import type { Session } from './session.js';

const chainCase = topic('chain');

/** Pushes notes that run one after the other on the case's queue. */
function pushChain(session: Session, texts: readonly string[]): Promise<string[]> {
  const entries = texts.map((text) => ({ job: new Note(text), queue: session.queue }));
  return session.api.chain(entries);
}

export const chainCases = [
  chainCase('each job is there when the one before it was acknowledged, and not before', async (session) => {
    const ids = await pushChain(session, ['a', 'b', 'c']);
    for (const [index, text] of ['a', 'b', 'c'].entries()) {
      const job = await session.take();
      expectSame([job.id, textOf(job), job.attempts], [ids[index], text, 1], 'id, text and attempts');
      await session.expectNothing('the next step is not stored yet');
      await session.settler.ack(job);
    }
    await session.expectCounts({ ready: 0 });
  }),
  chainCase('a step has its own queue, delay and attempts', async (session) => {
    const other = session.anotherQueue();
    await session.api.chain([
      { job: new Note('a'), queue: session.queue },
      { job: new Note('b'), queue: other, delaySeconds: session.delaySeconds, maxAttempts: 4 },
    ]);
    await session.ackNext();
    await session.expectDelayed(other);
    const next = await session.take(other);
    expectSame([textOf(next), next.maxAttempts], ['b', 4], 'text and maxAttempts');
  }),
  chainCase('a step inherits the metadata of the one before it', async (session) => {
    await session.api.chain([
      { job: new Note('a'), queue: session.queue, metadata: { tenant: 'acme', step: '1' } },
      { job: new Note('b'), queue: session.queue, metadata: { step: '2' } },
    ]);
    await session.ackNext();
    expectSame({ ...(await session.take()).metadata }, { tenant: 'acme', step: '2' }, 'the metadata');
  }),
  chainCase('a step has its own priority', { priorityLevels: ['full', 'levels'] }, async (session) => {
    await session.api.chain([
      { job: new Note('a'), queue: session.queue },
      { job: new Note('urgent'), queue: session.queue, priority: 100 },
    ]);
    const first = await session.take();
    await session.push('plain');
    await session.settler.ack(first);
    await session.expectNext('urgent');
  }),
  chainCase('a retried step stores the next one once, when it succeeds', async (session) => {
    await pushChain(session, ['a', 'b']);
    await session.settler.release(await session.take());
    const again = await session.take();
    expectSame([textOf(again), again.attempts], ['a', 2], 'text and attempts');
    await session.settler.ack(again);
    await session.expectNext('b');
    await session.expectNothing('the step is stored only once');
  }),
  chainCase('a step that fails for good ends its chain', async (session) => {
    await pushChain(session, ['a', 'b']);
    await session.fail(await session.take());
    await session.expectCounts({ ready: 0 });
    await session.expectNothing('the chain has ended');
  }),
  chainCase(
    'an ack that is stale stores no next step',
    { fencedSettlement: true, atomicFollowUps: [true, 'same-queue'], extend: true },
    async (session) => {
      await pushChain(session, ['a', 'b']);
      const lost = await session.take();
      await session.expireLease();
      const current = await session.take();
      await assert.rejects(() => session.settler.ack(lost), StaleJobHandleException);
      await session.expectNothing('the chain waits for the current delivery');
      await session.settler.ack(current);
      await session.expectNext('b');
    },
  ),
  chainCase(
    'a chain goes on when its failed step is retried',
    { failedJobs: ['yes', 'scan'] },
    async (session) => {
      await pushChain(session, ['a', 'b']);
      const job = await session.take();
      await session.fail(job);
      await storeOf(session).retryFailed(job.id, session.queue);
      await session.ackNext();
      await session.expectNext('b');
    },
  ),
];
