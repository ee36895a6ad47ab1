import assert from 'node:assert/strict';
import { FailedJobs } from '../../api/index.js';
import {
  encodeEnvelope,
  type FailedJobsBackend,
  graceRoundsOf,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  replacesBodies,
  type StoredFailedJob,
} from '../../contract/index.js';
import type { PushOptions } from '../../queue/index.js';
import { SECOND, topic } from './conformance-case.js';
import { allPages, at, expectEach, expectInvalid, expectSame } from './expect.js';
import { malformedKinds, rawItem } from './fixtures.js';
import type { Session } from './session.js';

const failedCase = topic('failed', { failedJobs: ['yes', 'scan'] });
const indexedCase = topic('failed', { failedJobs: 'yes' });
const scannedCase = topic('failed', { failedJobs: 'scan' });

export function storeOf(session: Session): FailedJobsBackend {
  assert.ok(keepsFailedJobs(session.backend));
  return session.backend;
}

async function listed(session: Session): Promise<readonly StoredFailedJob[]> {
  return (await storeOf(session).listFailed({ queue: session.queue, limit: 1_000 })).jobs;
}

/** Pushes a note, fails it permanently and returns its id. */
async function failNote(session: Session, text: string, options: { queue?: string } = {}): Promise<string> {
  const id = await session.push(text, options);
  await session.settler.fail(await session.take(options.queue), new Error(`no ${text}`), 'exhausted');
  return id;
}

/** Fails a job, and returns a function that retries it with another text. Returns null unless the backend is a built-in one. */
export async function failedForNewText(session: Session, text: string, options: PushOptions = {}) {
  const { backend, queue } = session;
  if (!replacesBodies(backend)) return null;
  const job = await session.pushAndTake(text, options);
  await session.fail(job);
  const serial = Number((await backend.findFailed(job.id, queue))?.header?.serial);
  return (newText: string, serialOffset = 0) => {
    const { header, body } = encodeEnvelope(
      { ...job.body, args: { text: newText }, undefinedArgs: ['more'] },
      job.header,
    );
    return backend.retryFailedWith(job.id, queue, serial + serialOffset, { v: header.v, body });
  };
}

/** How far the server's clock may differ from ours. */
const SKEW_MS = 60_000;

export const failedCases = [
  failedCase(
    'the run of a failed job is kept unchanged or not at all, and leaves its failure alone',
    async (session) => {
      const run = { worker: 'wörker "1"', appVersion: null, durationMs: 12 };
      for (const stack of [null, 'Error: no\n    at handle']) {
        const { id, handle: receipt } = await session.pushAndTake('a');
        const failure = { cause: 'fatal', error: 'Error', message: 'no', stack } as const;
        await session.backend.settle([{ operation: 'fail', receipt, failure, run }]);
        const stored = await storeOf(session).findFailed(id, session.queue);
        expectSame(stored?.failure, failure, 'the failure');
        expectSame(stored?.run ?? run, run, 'the run');
      }
    },
  ),

  failedCase('a failed job is kept as it was, with what went wrong and when', async (session) => {
    const before = Date.now();
    await session.settler.release(
      await session.pushAndTake('a', { maxAttempts: 3, metadata: { tenant: 'acme' } }),
    );
    const job = await session.take();
    await session.settler.fail(job, new TypeError('gone wrong'), 'exhausted');
    const stored = await storeOf(session).findFailed(job.id, session.queue);
    assert.ok(stored !== null, 'findFailed() must find the job.');
    expectSame([stored.id, stored.queue], [job.id, session.queue], 'id and queue');
    expectSame(JSON.parse(String(stored.body)), job.body, 'the body');
    expectSame(stored.header?.attempts, 1, 'the completed attempts');
    const { cause, error, message, stack } = stored.failure;
    expectSame([cause, error, message], ['exhausted', 'TypeError', 'gone wrong'], 'the failure');
    assert.match(stack ?? '', /TypeError: gone wrong/);
    assert.ok(stored.failedAt.getTime() >= before - SKEW_MS, 'failedAt must be the time of the failure.');
    await session.expectCounts({ ready: 0, failed: 1 });
  }),
  ...malformedKinds
    .filter(({ kind }) => kind.startsWith('body: ') || kind === 'header: unreadable')
    .map(({ kind, make }) =>
      failedCase(
        `${kind}: its bytes are kept as they were`,
        { facilities: ['storeRaw'], holds: kind },
        async (session) => {
          const raw = make();
          await session.storeRaw(raw);
          await session.poll();
          const stored = at(await listed(session), 0);
          expectSame(Buffer.from(stored.body), Buffer.from(raw.body), 'the stored bytes');
          expectSame(stored.failure.cause, 'undecodable', 'the cause');
          assert.ok(stored.id.length > 0, 'A malformed item must have an id.');
          assert.ok(
            (await storeOf(session).findFailed(stored.id, session.queue)) !== null,
            'findFailed() must find a listed item.',
          );
        },
      ),
    ),
  failedCase('bad items without an id are told apart', { facilities: ['storeRaw'] }, async (session) => {
    for (let index = 0; index < 3; index += 1) await session.storeRaw(rawItem({}, { id: undefined }));
    await session.gather(3);
    const ids = new Set((await listed(session)).map(({ id }) => id));
    expectSame(ids.size, 3, 'the number of distinct ids');
  }),
  failedCase('a stale fail keeps nothing', { fencedSettlement: true }, async (session) => {
    const job = await session.pushAndTake('a');
    await session.settler.ack(job);
    await assert.rejects(() => session.fail(job));
    expectSame(await listed(session), [], 'the failed jobs');
  }),
  failedCase('a clear leaves failed jobs', { clear: true }, async (session) => {
    await failNote(session, 'a');
    await session.push('b');
    await session.expectCleared(1);
    expectSame((await listed(session)).length, 1, 'the number of failed jobs');
  }),

  // Listing and finding.
  indexedCase('failed jobs are listed newest first, each queue its own', async (session) => {
    const other = session.anotherQueue();
    const ids: string[] = [];
    for (const text of ['a', 'b', 'c']) {
      ids.unshift(await failNote(session, text));
      await session.pass(1);
    }
    await failNote(session, 'there', { queue: other });
    expectEach(await listed(session), 'id', ids);
    const names = await storeOf(session).failedQueues?.();
    if (names) expectSame(names.filter((name) => name === other).length, 1, 'the queue in failedQueues()');
    await session.expectCounts({ failed: 1 }, 'the other queue', other);
  }),
  indexedCase('a list comes in pages that repeat and leave out nothing', async (session) => {
    const ids: string[] = [];
    for (let index = 0; index < 7; index += 1) ids.unshift(await failNote(session, String(index)));
    const seen = await allPages(
      (page) => storeOf(session).listFailed({ ...page, queue: session.queue }),
      ({ jobs }) => jobs.map(({ id }) => id),
    );
    expectSame(seen, ids, 'the ids of all pages');
  }),
  failedCase('what never failed is not found', async (session) => {
    const id = await session.push('a');
    expectSame(await storeOf(session).findFailed(id, session.queue), null, 'findFailed()');
    expectSame(
      await storeOf(session).listFailed({ queue: session.queue, limit: 5 }),
      { jobs: [], cursor: null },
      'listFailed()',
    );
  }),
  indexedCase('an id alone finds, retries and forgets a failed job', async (session) => {
    const [forgotten, retried] = [await failNote(session, 'a'), await failNote(session, 'b')];
    expectSame((await storeOf(session).findFailed(forgotten))?.id, forgotten, 'findFailed()');
    expectSame(await storeOf(session).retryFailed(retried), 'retried', 'retryFailed()');
    expectSame(await storeOf(session).forgetFailed(forgotten), true, 'forgetFailed()');
  }),
  scannedCase('failed jobs are read from the oldest on, without pages', async (session) => {
    const ids: string[] = [];
    for (const text of ['a', 'b', 'c', 'd']) ids.push(await failNote(session, text));
    const { jobs, cursor } = await storeOf(session).listFailed({ queue: session.queue, limit: 3 });
    expectEach(jobs, 'id', ids.slice(0, 3));
    expectSame(cursor, null, 'the cursor');
    expectSame((await listed(session)).length, 4, 'the number of failed jobs');
  }),
  scannedCase('what a scan cannot answer is refused above the backend', async (session) => {
    const failed = new FailedJobs(storeOf(session));
    const { queue } = session;
    for (const ask of [
      () => failed.list(),
      () => failed.list({ queue, cursor: '1' }),
      () => failed.list({ queue, limit: MAX_FAILED_SCAN + 1 }),
      () => failed.find('f'.repeat(32)),
      () => failed.retry('f'.repeat(32)),
      () => failed.retryAll(),
      () => failed.forget('f'.repeat(32)),
      () => failed.flush(),
    ]) {
      await expectInvalid(async () => ask());
    }
    expectSame(
      await failed.list({ queue, limit: MAX_FAILED_SCAN }),
      { jobs: [], cursor: null },
      'listFailed()',
    );
  }),
  scannedCase('an id is looked for in its own queue only', async (session) => {
    const id = await failNote(session, 'a');
    const other = session.anotherQueue();
    expectSame(await storeOf(session).findFailed(id, other), null, 'findFailed()');
    expectSame(await storeOf(session).forgetFailed(id, other), false, 'forgetFailed()');
    expectSame(await storeOf(session).retryFailed(id, other), 'missing', 'retryFailed()');
    expectSame((await storeOf(session).findFailed(id, session.queue))?.id, id, "the job's own queue");
  }),

  // Retries.
  failedCase('a retry starts over with the same job', async (session) => {
    await session.settler.release(await session.pushAndTake('a', { priority: 0, maxAttempts: 3 }));
    await session.settler.defer(await session.take());
    await session.settler.requeue(
      await session.take(),
      {},
      { graceRounds: graceRoundsOf({ isWakeUp: true }) },
    );
    const job = await session.take();
    await session.fail(job);
    expectSame(await storeOf(session).retryFailed(job.id, session.queue), 'retried', 'retryFailed()');
    await session.expectCounts({ ready: 1, failed: 0 });
    const again = await session.take();
    expectSame(again.body, job.body, 'the body');
    expectSame([again.attempts, again.deferrals, again.header.graceRounds], [1, 0, 0], 'the counters');
    if (session.backend.capabilities.fencedSettlement) {
      assert.ok(again.header.serial > job.header.serial, 'A retry must raise the serial.');
      await assert.rejects(() => session.settler.ack(job), 'The old delivery must be stale.');
    }
    await session.settler.ack(again);
  }),
  failedCase('a retry keeps the priority', { priorityLevels: 'full' }, async (session) => {
    const job = await session.pushAndTake('low', { priority: -5 });
    await session.fail(job);
    await storeOf(session).retryFailed(job.id, session.queue);
    await session.push('plain');
    await session.expectOrder(['plain', 'low']);
  }),
  failedCase('a retry of what is not there is missing, and so is a second one', async (session) => {
    expectSame(await storeOf(session).retryFailed('f'.repeat(32), session.queue), 'missing', 'an unknown id');
    const id = await failNote(session, 'a');
    const serial = Number((await storeOf(session).findFailed(id, session.queue))?.header?.serial);
    expectSame(await storeOf(session).retryFailed(id, session.queue, serial), 'retried', 'retryFailed()');
    expectSame(await storeOf(session).retryFailed(id, session.queue), 'missing', 'a second retry');
    await session.expectCounts({ ready: 1 }, 'a job that was retried once');
  }),
  failedCase('a retry of all brings back one queue’s jobs', async (session) => {
    const other = session.anotherQueue();
    for (const text of ['a', 'b', 'c']) await failNote(session, text);
    await failNote(session, 'there', { queue: other });
    const result = await storeOf(session).retryAllFailed(session.queue);
    expectSame({ ...result }, { retried: 3, duplicates: 0 }, 'retryAllFailed()');
    await session.takeMany(3);
    await session.expectCounts({ ready: 0, failed: 1 }, 'the other queue', other);
  }),
  failedCase('a retry of all names either each job that it has retried, or none', async (session) => {
    const ids = [await failNote(session, 'a'), await failNote(session, 'b')];
    await failNote(session, 'there', { queue: session.anotherQueue() });
    const named: string[] = [];
    await storeOf(session).retryAllFailed(session.queue, (id) => named.push(id));
    expectSame(named.toSorted(), named.length === 0 ? [] : ids.toSorted(), 'the ids given to onRetried()');
  }),
  failedCase('a retry of all brings back the oldest failure first', async (session) => {
    const texts = ['a', 'b', 'c', 'd', 'e'];
    for (const text of texts) await failNote(session, text);
    await storeOf(session).retryAllFailed(session.queue);
    await session.expectDelivered(texts);
  }),
  failedCase(
    'a retry whose unique key is held by another job is a duplicate and stays',
    { unique: true },
    async (session) => {
      const id = await session.pushKey('k');
      await session.fail(await session.take());
      await session.pushKey('k');
      const retry = () => storeOf(session).retryFailed(String(id), session.queue);
      expectSame(await retry(), 'duplicate', 'a retry with a held key');
      await session.expectCounts({ ready: 1, failed: 1 });
      await session.ackNext();
      expectSame(await retry(), 'retried', 'a retry with a free key');
      expectSame(await session.pushKey('k'), null, 'a duplicate of the retried job');
    },
  ),
  failedCase('a built-in backend replaces the body and the version in a retry, once', async (session) => {
    const [small, large] = ['a', 'é'.repeat(5_000)];
    for (const [text, newText] of [
      [small, large],
      [large, small],
    ] as const) {
      const retryWith = await failedForNewText(session, text);
      if (retryWith === null) return;
      expectSame(await retryWith('other', 1), 'missing', 'a retry of another serial');
      expectSame(await retryWith(newText), 'retried', 'retryFailedWith()');
      expectSame(await retryWith('other'), 'missing', 'a second retry');
      await session.expectCounts({ ready: 1, failed: 0 });
      const job = await session.take();
      expectSame(
        [job.args['text'], job.header.v, job.attempts],
        [newText, 2, 1],
        'text, version and attempt',
      );
      await session.settler.ack(job);
    }
  }),
  failedCase(
    'a built-in backend keeps the old body while the key is held',
    { unique: true },
    async (session) => {
      const retryWith = await failedForNewText(session, 'old', { uniqueKey: 'k' });
      if (retryWith === null) return;
      await session.pushKey('k');
      expectSame(await retryWith('new'), 'duplicate', 'a retry with a held key');
      assert.match(String(at(await listed(session), 0).body), /"old"/);
      await session.ackNext();
      expectSame(await retryWith('new'), 'retried', 'a retry with a free key');
      expectSame(await session.pushKey('k'), null, 'a duplicate of the retried job');
      await session.expectNext('new');
    },
  ),

  // Removals.
  failedCase('a failed job that is forgotten is gone', async (session) => {
    const id = await failNote(session, 'a');
    await failNote(session, 'b');
    expectSame(await storeOf(session).forgetFailed(id, session.queue), true, 'forgetFailed()');
    expectSame(await storeOf(session).forgetFailed(id, session.queue), false, 'a second forgetFailed()');
    expectSame(await storeOf(session).findFailed(id, session.queue), null, 'findFailed()');
    await session.expectCounts({ ready: 0, failed: 1 });
  }),
  failedCase('a flush empties one queue’s failed jobs and counts them', async (session) => {
    const other = session.anotherQueue();
    for (const text of ['a', 'b']) await failNote(session, text);
    await failNote(session, 'there', { queue: other });
    expectSame(await storeOf(session).flushFailed(session.queue), 2, 'flushFailed()');
    expectSame(await storeOf(session).flushFailed(session.queue), 0, 'a second flushFailed()');
    expectSame(await listed(session), [], 'the failed jobs');
    await session.expectCounts({ failed: 1 }, 'the other queue', other);
  }),
  failedCase('another process sees the same failed jobs', SECOND, async (session) => {
    const id = await failNote(session, 'a');
    const { backend } = await session.second();
    assert.ok(keepsFailedJobs(backend));
    expectSame((await backend.findFailed(id, session.queue))?.queue, session.queue, 'findFailed()');
    expectSame(await backend.retryFailed(id, session.queue), 'retried', 'retryFailed()');
    expectSame((await session.take()).id, id, 'the retried job');
  }),
];
