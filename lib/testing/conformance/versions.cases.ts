import type { QueuedJob } from '../../contract/index.js';
import { Job } from '../../jobs/index.js';
import { topic } from './conformance-case.js';
import { expectSame } from './expect.js';
import { storeOf } from './failed.cases.js';
import { Note, rawItem } from './fixtures.js';

/** Without `remark`, this job needs envelope version 2. */
@Job({ name: 'conformance.remark' })
class Remark {
  constructor(
    readonly text: string,
    readonly remark?: string,
  ) {}

  handle(): void {}
}

const versionCase = topic('versions');

function expectVersion2(job: QueuedJob, when: string): void {
  expectSame(
    [job.header.v, job.body.undefinedArgs],
    [2, ['remark']],
    `the version and undefined arguments ${when}`,
  );
}

export const versionCases = [
  versionCase('jobs that are stored together each keep their version', async (session) => {
    const jobs = [new Note('a'), new Remark('b'), new Remark('c', 'given')];
    await session.api.pushMany(jobs, { queue: session.queue });
    const versions = (await session.takeMany(3)).map((job) => [job.args['text'], job.header.v]);
    expectSame(Object.fromEntries(versions), { a: 1, b: 2, c: 1 }, 'the version of each job');
  }),
  versionCase('a retry keeps the version', async (session) => {
    const first = await session.pushAndTake(new Remark('a'));
    expectVersion2(first, 'of the first delivery');
    await session.settler.release(first);
    expectVersion2(await session.take(), 'after a retry');
  }),
  versionCase(
    'a failed job keeps the version when it is retried',
    { failedJobs: ['yes', 'scan'] },
    async (session) => {
      const id = await session.push(new Remark('a'));
      await session.fail(await session.take());
      await storeOf(session).retryFailed(id, session.queue);
      expectVersion2(await session.take(), 'after retryFailed()');
    },
  ),
  versionCase('a chain has version 2 from its first job up to the job that needs it', async (session) => {
    const jobs = [new Note('a'), new Note('b'), new Remark('c')];
    await session.api.chain(jobs.map((job) => ({ job, queue: session.queue })));
    for (const text of ['a', 'b']) {
      const job = await session.take();
      expectSame([job.args['text'], job.header.v], [text, 2], 'text and version of an earlier job');
      await session.settler.ack(job);
    }
    expectVersion2(await session.take(), 'of the last job');
  }),
  versionCase(
    'a job that requires an unknown feature is requeued, not delivered',
    { facilities: ['storeRaw'] },
    async (session) => {
      await session.storeRaw(rawItem({ v: 2 }, { requires: ['futureFeature'] }));
      expectSame(await session.available(5), [], 'the deliveries');
      await session.expectCounts({ ready: 0, delayed: 1, reserved: 0 }, 'a job for a newer worker');
    },
  ),
];
