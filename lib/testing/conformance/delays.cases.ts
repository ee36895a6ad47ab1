import { SECOND, topic } from './conformance-case.js';
import { expectInvalid, expectSame, jobsOf, textOf } from './expect.js';

const delayCase = topic('delays');
const YEAR = 365 * 86_400;

/** Delays that need an injected clock. Each is checked shortly before and after its end. */
const lengths: readonly number[] = [2, 2.9, 59, 3_600, 86_400, 30 * 86_400, YEAR, 30 * YEAR, 1e10];

export const delayCases = [
  ...lengths.map((delaySeconds) =>
    delayCase(
      `a delay of ${delaySeconds} s is a floor`,
      { facilities: ['clock'], maxPushDelaySeconds: delaySeconds, delayGranularitySeconds: 1 },
      async (session) => {
        const end = session.now + delaySeconds;
        await session.push('later', { delaySeconds });
        if (!(await session.expectNothingBefore(end, 'the job is delayed'))) return;
        await session.pass(Math.ceil(delaySeconds) - 1);
        if (!(await session.expectNothingBefore(end, 'the delay has not ended'))) return;
        await session.pass(1 + session.slackSeconds);
        await session.expectNext('later');
      },
    ),
  ),
  delayCase('a delayed job comes when its delay is over, and not before', async (session) => {
    await session.push('later', session.delayed);
    await session.expectDelayed();
    const job = await session.take();
    expectSame(textOf(job), 'later', 'the job after its delay');
    expectSame(job.attempts, 1, 'attempts');
  }),
  delayCase('the smallest fraction of a second is a delay too', async (session) => {
    await session.push('soon', { delaySeconds: 0.000_001 });
    await session.pass(session.slackSeconds);
    await session.expectNext('soon');
  }),
  delayCase('a delay of 0 is none', async (session) => {
    await session.push('now', { delaySeconds: 0 });
    await session.expectCounts({ ready: 1 });
    await session.expectNext('now');
  }),
  delayCase('a released job waits for its delay', async (session) => {
    await session.settler.release(await session.pushAndTake('a'), session.delayed);
    await session.expectDelayed();
    await session.expectAttempt(2);
  }),
  delayCase('a deferred job waits for its delay', async (session) => {
    await session.settler.defer(await session.pushAndTake('a'), session.delayed);
    await session.expectDelayed();
    const job = await session.take();
    if (session.backend.capabilities.freeDeferral)
      expectSame([job.attempts, job.deferrals], [1, 1], 'attempts and deferrals');
    else expectSame(job.attempts, 2, 'attempts');
  }),
  delayCase(
    'a delay outlasts the lease of the delivery that asked for it',
    { maxReleaseDelaySeconds: 1_800, facilities: ['clock'] },
    async (session) => {
      await session.push('a');
      const delaySeconds = session.leaseSeconds * 3;
      await session.settler.release(await session.take(), { delaySeconds });
      await session.expireLease();
      await session.expectNothing('the job is still delayed');
      await session.pass(delaySeconds);
      await session.expectAttempt(2);
    },
  ),
  delayCase('delays end independently of the order of pushes', async (session) => {
    const unit = session.delaySeconds;
    await session.push('long', { delaySeconds: unit * 3 });
    await session.push('short', { delaySeconds: unit });
    await session.pass(unit + session.slackSeconds);
    const short = await session.take();
    expectSame(textOf(short), 'short', 'the first job');
    await session.settler.ack(short);
    await session.expectNothing('the longer delay has not ended');
    await session.pass(unit * 2);
    await session.expectNext('long');
  }),
  delayCase('of many jobs that fall due together none is lost', async (session) => {
    const count = 230;
    await session.fill(count, session.delayed);
    await session.expectDelayed();
    const seen = new Set(await session.takeTexts(count));
    expectSame(seen.size, count, 'the number of distinct jobs');
    await session.expectNothing('each job was already delivered');
  }),
  delayCase('a due job and jobs pushed later are all found', async (session) => {
    await session.push('due', session.delayed);
    await session.pushAll(['a', 'b']);
    await session.passDelay();
    const texts = await session.takeTexts(3);
    expectSame(texts.toSorted(), ['a', 'b', 'due'], 'the delivered jobs');
  }),
  delayCase('a due job on one queue is found behind an empty one', async (session) => {
    const empty = session.anotherQueue();
    await session.push('due', session.delayed);
    await session.passDelay();
    const [job] = jobsOf(await session.gather(1, [empty, session.queue]));
    expectSame(job && textOf(job), 'due', 'the delivered job');
  }),
  delayCase('another process sees the delay as this one does', SECOND, async (session) => {
    const other = await session.second();
    await session.push('later', session.delayed);
    expectSame(await other.reserve([session.queue], 1), [], "another process's reserve()");
    await session.passDelay();
    expectSame(jobsOf(await session.available(1, other)).length, 1, "another process's deliveries");
  }),
  delayCase('a delay above the backend’s longest is refused and nothing is stored', async (session) => {
    const longest = session.backend.capabilities.maxPushDelaySeconds;
    if (longest === Infinity) {
      await session.push('far', { delaySeconds: YEAR * 100 });
      await session.expectCounts({ ready: 0 });
      return;
    }
    await expectInvalid(() => session.push('far', { delaySeconds: longest + 1 }));
    await session.expectNothing('nothing was stored');
  }),
];
