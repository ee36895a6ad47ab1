// @module-tag release
// It starts three brokers and kills one under load.
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { QueueServerException } from '../../../lib/contract/index.js';
import { JobFailedPermanently, JobSucceeded } from '../../../lib/events/index.js';
import { waitFor } from '../../support/eventually.js';
import { newJob } from '../../support/backends/jobs.js';
import { startPrivateCluster } from '../../support/rabbitmq/private-server.js';
import { nextItem, openRabbitMq, settleOne } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

const OPTIONS = { queueType: 'quorum', messageTtl: 600_000, confirmTimeoutMs: 15_000 } as const;
const KINDS = ['plain', 'delayed', 'retried', 'failing'] as const;
const FAILURE = { cause: 'fatal', error: 'Error', message: '', stack: null } as const;
const JOBS_PER_PHASE = 60;
const ARRIVAL_MS = 240_000;

describe.runIf(isTested('rabbitmq-quorum'))('a cluster of three RabbitMQ 4 nodes', () => {
  it(
    'loses no job and keeps working when the node that holds every queue is killed',
    { timeout: 900_000 },
    async () => {
      const nodes = await startPrivateCluster(onTestFinished);
      const [, survivor, victim] = nodes;
      // By default, RabbitMQ repeats an unconfirmed move between two queues only after three minutes.
      await survivor.control(
        'eval',
        'rpc:multicall(application, set_env, [rabbit, dead_letter_worker_publisher_confirm_timeout, 10000]).',
      );
      const urls = nodes.map(({ url }) => url.href).toReversed();
      const expiring = { ...OPTIONS, queuePrefix: 'expiring-', messageTtl: 1 };
      const holding = { ...OPTIONS, queuePrefix: 'holding-', delays: 'hold' } as const;

      // A queue lives, or has its leader, on the node that declared it.
      const expired = [newJob(), newJob()] as const;
      const before = await openRabbitMq(victim.url, expiring);
      await before.store([expired[0]]);
      await waitFor('the first job to expire', async () => (await before.count('mail')).failed === 1);
      await (await openRabbitMq(victim.url, { queuePrefix: 'classic-' })).store([newJob()]);
      const holder = await openRabbitMq(victim.url, holding);
      expect(await holder.store([newJob({ delaySeconds: 60 })])).toEqual([{ status: 'applied' }]);

      const fixture = new WorkerFixture(await openRabbitMq(urls, OPTIONS));
      const producer = new WorkerFixture(await openRabbitMq(urls, OPTIONS));
      const started = new Set<string>();
      fixture.handler = ({ id }, { label }) => {
        const isFirst = !started.has(id);
        started.add(id);
        if (label === 'failing' || (label === 'retried' && isFirst)) throw new Error('The job failed.');
      };
      const worker = fixture.worker({ concurrency: 5 }, [JobSucceeded, JobFailedPermanently]);
      const run = worker.run();
      onTestFinished(() => worker.stop());
      const accepted = new Map<string, string>();
      const pushing = new AbortController();
      onTestFinished(() => pushing.abort());
      const pushers = KINDS.map(async (kind) => {
        const options = {
          delaySeconds: kind === 'delayed' ? 3 : 0,
          maxAttempts: kind === 'failing' ? 2 : 10,
        };
        while (!pushing.signal.aborted) {
          const id = await producer.push(kind, options).catch(() => null);
          if (id !== null) accepted.set(id, kind);
          await pause(100);
        }
      });
      const ended = (): Set<string> => new Set(fixture.events.map(({ id }) => id));
      const everyKindProgresses = async (): Promise<void> => {
        const earlier = new Set(accepted.keys());
        await waitFor(
          'new jobs of every kind to end',
          () => {
            const kinds = [...ended()].filter((id) => !earlier.has(id)).map((id) => accepted.get(id));
            return kinds.length >= JOBS_PER_PHASE && KINDS.every((kind) => kinds.includes(kind));
          },
          ARRIVAL_MS,
        );
      };
      await everyKindProgresses();
      await victim.kill();
      await everyKindProgresses();
      pushing.abort();
      await Promise.all(pushers);

      const warnings: string[] = [];
      const reader = await openRabbitMq(survivor.url, OPTIONS, onTestFinished, (warning) =>
        warnings.push(warning),
      );
      await waitFor(
        'every accepted job to succeed or be listed as failed',
        async () => {
          const succeeded = new Set(
            fixture.events.filter((event) => event instanceof JobSucceeded).map(({ id }) => id),
          );
          const failed = new Set(
            (await reader.listFailed({ queue: 'default', limit: 1_000 })).jobs.map(({ id }) => id),
          );
          return [...accepted].every(([id, kind]) => (kind === 'failing' ? failed : succeeded).has(id));
        },
        ARRIVAL_MS,
      );
      worker.stop();
      expect(await run).toMatchObject({ exitCode: 0 });
      expect(fixture.begun.length, 'no job loops').toBeLessThan(3 * accepted.size);

      // What is on the stopped node is reported as unavailable, never as empty.
      expect(warnings[0]).toContain('default.dead');
      expect(await reader.count('default')).toMatchObject({ failed: null });
      const after = await openRabbitMq(survivor.url, expiring);
      await expect(after.findFailed(expired[0].id, 'mail')).rejects.toBeInstanceOf(QueueServerException);
      const classic = await openRabbitMq(survivor.url, { queuePrefix: 'classic-', confirmTimeoutMs: 3_000 });
      await expect(classic.count('mail')).rejects.toBeInstanceOf(QueueServerException);

      // New connections can still push jobs that expire, and delay jobs whose hold queue is on the stopped node.
      expect(await after.store([expired[1]])).toEqual([{ status: 'applied' }]);
      const held = await openRabbitMq(survivor.url, holding);
      expect(await held.store([newJob({ delaySeconds: 60 }), newJob()])).toEqual([
        { status: 'applied' },
        { status: 'applied' },
      ]);
      const { receipt } = await nextItem(held, 'mail');
      expect(await settleOne(held, { operation: 'fail', receipt, failure: FAILURE })).toEqual({
        status: 'applied',
      });

      await victim.start();
      await waitFor(
        'both expired jobs to be listed',
        async () => {
          await pause(500);
          const page = await after.listFailed({ queue: 'mail', limit: 10 }).catch(() => null);
          return expired.every((job) => page?.jobs.some(({ id }) => id === job.id));
        },
        ARRIVAL_MS,
      );
    },
  );
});
