import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as bullmq6 from 'bullmq';
import * as bullmq5 from 'bullmq-5';
import { onTestFinished } from 'vitest';
import { labelOf, queueNameOf } from '../../../lib/bullmq/jobs/stored-job.js';
import type { BrowsingBackend, StoredJob } from '../../../lib/contract/index.js';
import { jobIn } from '../../../lib/queue/index.js';
import { newPrefix } from '../../support/redis/queue.js';
import { keysOf, redisTestUrl } from '../../support/redis/servers.js';
import { commandLine, type CommandLineOptions, splitStderr } from '../support/command-line.js';
import { BIN } from '../support/kinetis-queue.js';
import type { Store } from '../support/sqlite-store.js';
import { redisStore } from '../support/stores.js';

export const HOUR = 3_600_000;
export const VERSIONS = { 5: bullmq5 as unknown as typeof bullmq6, 6: bullmq6 };

export function closing<T extends { close(): Promise<unknown> }>(closable: T): T {
  onTestFinished(async () => void (await closable.close()));
  return closable;
}

export function viewOf(stored: StoredJob) {
  const job = jobIn(stored)!;
  return {
    ...labelOf(job.body.metadata),
    name: job.class,
    data: job.args['data'],
    dueAt: Number(stored.dueAt),
  };
}

export const fieldsOf = ({ id, name, data, opts, attemptsMade, timestamp, priority }: bullmq6.Job) => ({
  id,
  name,
  data,
  opts,
  attemptsMade,
  timestamp,
  priority,
});

/** Kills the command `afterMs` after its first report of progress. Returns how it ended. */
export async function killed(argv: string[], env: Record<string, string>, afterMs: number): Promise<unknown> {
  const child = spawn(process.execPath, [BIN, ...argv], { env, stdio: ['ignore', 'ignore', 'pipe'] });
  child.stderr.on('data', (text) => {
    if (splitStderr(String(text)).err !== '') setTimeout(() => child.kill('SIGKILL'), afterMs);
  });
  const [code, signal] = await once(child, 'close');
  return signal ?? code;
}

interface FixtureOptions {
  readonly version?: 5 | 6;
  readonly open?: (queue: string) => Promise<Store>;
  readonly url?: string;
}

/** A queue of the real BullMQ, and an empty destination. */
export async function importFixture({
  version = 6,
  open = () => redisStore(),
  url = redisTestUrl().href,
}: FixtureOptions = {}) {
  const bullmq = VERSIONS[version];
  const { prefix, client } = newPrefix();
  const options = { prefix, connection: { url } };
  const old = closing(new bullmq.Queue('{mail}', options));
  const queue = queueNameOf(old.name, prefix);
  const store = await open(queue);
  const backend = store.backend as BrowsingBackend;
  const env: Record<string, string> = { QUEUE_STATE_STORE: 'true', ...store.env };
  const argv = ['import', 'bullmq', `--queue=${old.name}`, `--prefix=${prefix}`, `--from=${url}`];
  return {
    bullmq,
    options,
    old,
    client,
    queue,
    backend,
    env,
    argv,
    async run(flags: string[] = [], more: CommandLineOptions = {}) {
      const result = await commandLine([...argv, '--json', ...flags], { env, ...more });
      return { ...result, tally: result.out && JSON.parse(result.out).queues[0] };
    },
    /** Adds jobs, and returns their ids. */
    async add(count: number, opts: bullmq6.JobsOptions = {}, data: object = {}): Promise<string[]> {
      const jobs = await old.addBulk(Array.from({ length: count }, () => ({ name: 'welcome', data, opts })));
      return jobs.map((job) => job.id!);
    },
    /** Takes the next job with a BullMQ worker, which then stops. */
    async take(outcome: 'fail' | 'complete' | 'abandon'): Promise<void> {
      const worker = new bullmq.Worker(old.name, null, options);
      const job = await worker.getNextJob('token');
      if (outcome === 'fail') await job.moveToFailed(new Error('no'), 'token', false);
      if (outcome === 'complete') await job.moveToCompleted('done', 'token', false);
      await worker.close();
    },
    async stored(state: 'ready' | 'delayed' = 'ready') {
      return (await backend.listJobs({ queue, state, limit: 2_000 })).jobs.map(viewOf);
    },
    /** Takes the ready jobs as a worker would, and returns their BullMQ ids. */
    async drain(): Promise<string[]> {
      const ids: string[] = [];
      for (;;) {
        const items = await backend.reserve([queue], 500);
        if (items.length === 0) return ids;
        ids.push(...items.map((item) => viewOf(item as never).id!));
        await backend.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })));
      }
    },
    async snapshot() {
      const keys = [...(await keysOf(client, prefix)), ...(await keysOf(client, env['QUEUE_PREFIX']!))];
      // A read can change the order of a hash's fields in its dump.
      const read = async (key) =>
        (await client.type(key)) === 'hash' ? client.hgetall(key) : client.dump(key);
      return Object.fromEntries(await Promise.all(keys.map(async (key) => [key, await read(key)])));
    },
  };
}
