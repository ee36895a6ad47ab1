import assert from 'node:assert/strict';
import { CLOCK, topic } from './conformance-case.js';
import { at, expectInvalid, expectSame, jobsOf, textOf } from './expect.js';
import { LONG_LEASE_SECONDS, LongLeaseNote, SHORT_LEASE_SECONDS, ShortLeaseNote } from './fixtures.js';

const leaseCase = topic('leases', { extend: true });

export const leaseCases = [
  leaseCase('a reserved job is nobody else’s until its lease ends', async (session) => {
    await session.pushAndTake('a');
    await session.expectNothing('the job is reserved');
    await session.pass(session.leaseSeconds / 3);
    await session.expectNothing('the lease has not ended');
    await session.expireLease();
    await session.expectNext('a');
  }),
  leaseCase('a lease lasts to its last second', CLOCK, async (session) => {
    await session.push('a');
    const end = session.now + session.leaseSeconds;
    await session.take();
    await session.pass(session.leaseSeconds - 1);
    if (!(await session.expectNothingBefore(end, 'the lease has not ended'))) return;
    await session.pass(1 + session.slackSeconds);
    await session.expectNext('a');
  }),
  leaseCase('a job may be lost and reclaimed again and again', { countsCrashes: true }, async (session) => {
    await session.push('a');
    for (const attempt of [1, 2, 3]) {
      await session.expectAttempt(attempt);
      await session.expireLease();
    }
  }),
  leaseCase('of many leases that end together none is lost', async (session) => {
    const count = 230;
    await session.fill(count);
    await session.gather(count);
    await session.expireLease();
    const again = await session.takeMany(count);
    expectSame(new Set(again.map(textOf)).size, count, 'the number of redelivered jobs');
    await session.expectNothing('each job was already delivered');
  }),
  leaseCase('a lease on one queue is not reclaimed by looking at another', async (session) => {
    const other = session.anotherQueue();
    await session.pushAndTake('there', { queue: other });
    await session.expireLease();
    await session.expectNothing('the queue is empty');
    expectSame((await session.take(other)).queue, other, 'the queue');
  }),
  leaseCase(
    'another process reclaims a lost lease',
    { facilities: ['second'], countsCrashes: true },
    async (session) => {
      const other = await session.second();
      await session.pushAndTake('a');
      expectSame(await other.reserve([session.queue], 1), [], "another process's reserve()");
      await session.expireLease();
      const [job] = jobsOf(await session.available(1, other));
      expectSame(job?.attempts, 2, 'attempts');
    },
  ),

  // The length of a lease.
  leaseCase('a delivery says how long its lease is', async (session) => {
    await session.push('plain');
    expectSame((await session.take()).leaseSeconds, session.leaseSeconds, 'the default lease');
    await session.push(new ShortLeaseNote('short'));
    expectSame((await session.take()).leaseSeconds, SHORT_LEASE_SECONDS, "the job's own lease");
  }),
  leaseCase('a job’s own shorter lease ends sooner', async (session) => {
    // The short lease starts last and its job is then acknowledged, so it does not matter when it really ends.
    await session.pushAndTake('plain');
    await session.pushAndTake(new ShortLeaseNote('short'));
    await session.pass(SHORT_LEASE_SECONDS + session.slackSeconds);
    const job = await session.take();
    expectSame(textOf(job), 'short', 'the first job');
    await session.settler.ack(job);
    await session.expectNothing('the default lease has not ended');
  }),
  leaseCase('a job’s own longer lease ends later', CLOCK, async (session) => {
    await session.push(new LongLeaseNote('long'));
    await session.push('plain');
    await session.takeMany(2);
    await session.expireLease();
    await session.expectNext('plain');
    await session.expectNothing('the longer lease has not ended');
    await session.pass(LONG_LEASE_SECONDS);
    const found = await session.takeTexts(2);
    assert.ok(found.includes('long'), 'A job must be redelivered after its own lease.');
  }),
  leaseCase('a job keeps its own lease length through a release', async (session) => {
    await session.settler.release(await session.pushAndTake(new ShortLeaseNote('short')));
    expectSame((await session.take()).leaseSeconds, SHORT_LEASE_SECONDS, "the job's own lease");
  }),
  leaseCase('each delivery has a lease of its own', async (session) => {
    const first = await session.pushAndTake('a');
    await session.pass(session.leaseSeconds / 2);
    await session.settler.release(first);
    await session.take();
    await session.pass(session.leaseSeconds / 2 + session.slackSeconds);
    await session.expectNothing('the second lease began later');
  }),

  // Extensions.
  leaseCase('an extension lengthens a lease, counted from now', async (session) => {
    const job = await session.pushAndTake('a');
    await session.pass(session.leaseSeconds / 2);
    await session.settler.extend(job, { seconds: session.leaseSeconds });
    await session.pass(session.leaseSeconds / 2 + session.slackSeconds);
    await session.expectNothing('the lease was extended');
    await session.pass(session.leaseSeconds / 2);
    await session.expectNext('a');
  }),
  leaseCase('an extension shortens a lease too', async (session) => {
    const job = await session.pushAndTake('a');
    await session.settler.extend(job, { seconds: 1 });
    await session.pass(1 + session.slackSeconds);
    await session.expectNext('a');
  }),
  leaseCase('the receipt holds after an extension', async (session) => {
    const job = await session.pushAndTake('a');
    await session.settler.extend(job, { seconds: session.leaseSeconds * 2 });
    await session.expireLease();
    await session.settler.ack(job);
    await session.expectCounts({ ready: 0, reserved: 0 });
  }),
  leaseCase('an extension of one lease leaves the others', async (session) => {
    await session.pushAll(['a', 'b']);
    const jobs = await session.takeMany(2);
    await session.settler.extend(at(jobs, 0), { seconds: session.leaseSeconds * 3 });
    await session.expireLease();
    expectSame((await session.take()).id, at(jobs, 1).id, 'the redelivered job');
    await session.expectNothing('the extended lease has not ended');
  }),
  leaseCase('an extension that is no positive number of seconds is refused', async (session) => {
    const job = await session.pushAndTake('a');
    for (const seconds of [0, -1, Number.NaN, Infinity, 1e300, '5', null]) {
      await expectInvalid(() => session.settler.extend(job, { seconds: seconds as number }));
    }
    await session.settler.ack(job);
  }),
  topic('leases')('an extension is refused where there is no lease', { extend: false }, async (session) => {
    const job = await session.pushAndTake('a');
    await expectInvalid(() => session.settler.extend(job, { seconds: 5 }));
    await session.settler.ack(job);
  }),
];
