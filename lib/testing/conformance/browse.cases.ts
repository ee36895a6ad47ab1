import assert from 'node:assert/strict';
import { type BrowsingBackend, canBrowse, type JobState } from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { allPages, expectSame } from './expect.js';
import { rawItem } from './fixtures.js';
import type { Session } from './session.js';

const browseCase = topic('browse', { browse: true });

function browserOf(session: Session): BrowsingBackend {
  assert.ok(canBrowse(session.backend));
  return session.backend;
}

async function idsIn(session: Session, state: JobState): Promise<string[]> {
  const { jobs } = await browserOf(session).listJobs({ queue: session.queue, state, limit: 1_000 });
  for (const job of jobs) expectSame(job.state, state, 'the state of a listed job');
  return jobs.map(({ id }) => id).toSorted();
}

export const browseCases = [
  browseCase('jobs are listed by their state, by time', async (session) => {
    const held = await session.push('held');
    await session.take();
    const ready = await session.push('ready');
    const delayed = await session.push('delayed', session.delayed);
    await session.push('elsewhere', { queue: session.anotherQueue() });
    expectSame(await idsIn(session, 'ready'), [ready], 'the ready jobs');
    expectSame(await idsIn(session, 'delayed'), [delayed], 'the delayed jobs');
    expectSame(await idsIn(session, 'reserved'), [held], 'the reserved jobs');
    await session.passDelay();
    expectSame(await idsIn(session, 'ready'), [ready, delayed].toSorted(), 'the ready jobs after the delay');
    if (!session.backend.capabilities.extend) return;
    await session.expireLease();
    expectSame(
      await idsIn(session, 'ready'),
      [held, ready, delayed].toSorted(),
      'the ready jobs after the lease',
    );
    expectSame(await idsIn(session, 'reserved'), [], 'the reserved jobs after the lease');
  }),
  browseCase('a list comes in pages that repeat and leave out nothing', async (session) => {
    const ids = await session.pushAll([...'abcdefg']);
    const seen = await allPages(
      (page) => browserOf(session).listJobs({ ...page, queue: session.queue, state: 'ready' }),
      ({ jobs }) => jobs.map(({ id }) => id),
    );
    expectSame(seen.toSorted(), ids.toSorted(), 'the ids of all pages');
  }),
  browseCase('a job is found by its id, as it is stored', async (session) => {
    const id = await session.push('a', session.delayed);
    const found = await browserOf(session).findJob(session.queue, id);
    assert.ok(found !== null, 'findJob() must find a waiting job.');
    expectSame([found.id, found.queue, found.state], [id, session.queue, 'delayed'], 'id, queue and state');
    expectSame(JSON.parse(String(found.body)).args.text, 'a', 'the body');
    expectSame(found.header?.attempts, 0, 'attempts');
    assert.ok(found.dueAt !== null, 'A delayed job must have a due time.');
  }),
  browseCase('what is not there is not found', async (session) => {
    const id = await session.push('a');
    expectSame(await browserOf(session).findJob(session.queue, 'f'.repeat(32)), null, 'an unknown id');
    expectSame(await browserOf(session).findJob(session.anotherQueue(), id), null, 'the id on another queue');
  }),
  browseCase('looking changes nothing', async (session) => {
    const id = await session.push('a');
    await browserOf(session).findJob(session.queue, id);
    await idsIn(session, 'ready');
    await session.expectCounts({ ready: 1, reserved: 0 });
    await session.expectAttempt(1);
  }),
  browseCase('an item that is no job is shown as it is', { facilities: ['storeRaw'] }, async (session) => {
    const raw = rawItem({}, { class: '' });
    await session.storeRaw(raw);
    const { jobs } = await browserOf(session).listJobs({ queue: session.queue, state: 'ready', limit: 5 });
    expectSame(
      jobs.map(({ body }) => String(body)),
      [raw.body],
      'the listed bodies',
    );
  }),
  browseCase('a ready or delayed job that is removed is gone', async (session) => {
    const ready = await session.push('ready');
    const delayed = await session.push('delayed', session.delayed);
    await session.push('kept');
    for (const id of [ready, delayed]) {
      expectSame(await browserOf(session).removeJob(session.queue, id), true, 'removeJob()');
      expectSame(await browserOf(session).removeJob(session.queue, id), false, 'a second removeJob()');
    }
    await session.passDelay();
    await session.expectNext('kept');
    await session.expectNothing('the others are gone');
  }),
  browseCase('a reserved job is not removed', async (session) => {
    const id = await session.push('held');
    const job = await session.take();
    expectSame(await browserOf(session).removeJob(session.queue, id), false, 'removeJob()');
    await session.settler.ack(job);
  }),
  browseCase('a job is not removed by the name of another queue', async (session) => {
    const id = await session.push('a');
    expectSame(await browserOf(session).removeJob(session.anotherQueue(), id), false, 'removeJob()');
    expectSame((await session.take()).id, id, 'the next job');
  }),
  browseCase('a removal frees the unique key', { unique: true }, async (session) => {
    const id = await session.pushKey('k');
    await browserOf(session).removeJob(session.queue, String(id));
    assert.notEqual(await session.pushKey('k'), null);
  }),
  browseCase('a delayed job that is promoted is ready now', async (session) => {
    const id = await session.push('a', session.delayed);
    expectSame(await browserOf(session).promoteJob(session.queue, id), true, 'promoteJob()');
    await session.expectCounts({ ready: 1, delayed: 0 });
    const job = await session.take();
    expectSame([job.id, job.attempts], [id, 1], 'id and attempts');
  }),
  browseCase('only a delayed job is promoted', async (session) => {
    const held = await session.push('held');
    await session.take();
    const ready = await session.push('ready');
    for (const id of [held, ready, 'f'.repeat(32)]) {
      expectSame(await browserOf(session).promoteJob(session.queue, id), false, 'promoteJob()');
    }
    await session.expectCounts({ ready: 1, reserved: 1 });
  }),
];
