import { onTestFinished, vi } from 'vitest';
import { Queue } from '../../../lib/bullmq.js';
import { environmentFactories } from '../../../lib/module/environment-connections.js';
import { waitFor } from '../../support/eventually.js';
import { closing, importFixture } from '../import/fixture.js';
import { commandLine, type CommandLineOptions } from '../support/command-line.js';

/** An empty queue of the real BullMQ, which is also the installed one, and the same queue of our classes. */
export async function exportFixture(given?: Parameters<typeof importFixture>[0]) {
  const fixture = await importFixture(given);
  const { bullmq, env, old, options } = fixture;
  vi.doMock('bullmq', () => bullmq);
  onTestFinished(() => vi.doUnmock('bullmq'));
  await import('bullmq');
  const connection = environmentFactories(env, { isCli: true, hasMikroOrm: false });
  const ourOptions = { connection, prefix: options.prefix };
  const argv = ['export', ...fixture.argv.slice(1, -1), `--to=${options.connection.url}`];
  return {
    ...fixture,
    argv,
    ourOptions,
    ours: closing(new Queue(old.name, ourOptions)),
    runImport: fixture.run,
    async snapshot() {
      // `ours` records its stored name in the background, which could happen between two snapshots.
      await waitFor('the stored name', async () =>
        JSON.stringify(await fixture.snapshot()).includes('stored-name'),
      );
      return fixture.snapshot();
    },
    async run(flags: string[] = [], more: CommandLineOptions = {}) {
      const result = await commandLine([...argv, '--json', ...flags], { env, ...more });
      return { ...result, tally: result.out && JSON.parse(result.out).queues[0] };
    },
    /** Runs BullMQ's ready jobs, and returns them as a processor gets them. */
    async work() {
      const worker = new bullmq.Worker(old.name, null, options);
      const jobs = [];
      for (let job; (job = await worker.getNextJob('token', { block: false }));) {
        jobs.push(job.toJSON());
        await job.moveToCompleted(null, 'token', false);
      }
      await worker.close();
      return jobs;
    },
  };
}

export const idsOf = (jobs: readonly { id?: string }[]) => jobs.map(({ id }) => id);
export const many = (length: number, opts = {}) =>
  Array.from({ length }, (_, n) => ({ name: 'welcome', data: { n }, opts }));
