import { onTestFinished } from 'vitest';
import type { PushableJob, PushOptions } from '../../../lib/index.js';
import { waitFor } from '../../support/eventually.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';

export * from '../../support/apps/isolated.jobs.js';
export * from '../../support/processes/running.js';

export const RELEASE = { tags: ['release'] };

/** A real worker on SQLite, which has three slots and at most one child. */
export async function openSite({
  app = 'isolated-worker',
  leaseSeconds = 90,
  args = [] as string[],
  env = {},
  features = {},
} = {}) {
  const fixture = new ProcessFixture();
  const queue = await fixture.open(leaseSeconds, { stateStore: true, track: true, ...features });
  const worker = fixture.startWorker(app, {
    leaseSeconds,
    args,
    env: { QUEUE_CONCURRENCY: '3', QUEUE_TIMEOUT_GRACE: '0.5', ...env },
  });
  const push = async (job: PushableJob, options?: PushOptions) =>
    queue.job((await queue.push(job, options))!);
  const run = async (job: PushableJob, options?: PushOptions) =>
    (await push(job, options)).result({ timeoutSeconds: 45 });
  /** Returns the fields of the error that the job's `@OnJobFailed()` method got. */
  const failureOf = async (job: PushableJob, options?: PushOptions) => {
    const handle = await push(job, options);
    const error = await waitFor('the failure', () =>
      fixture.lines('failed').find(({ id }) => id === handle.id),
    );
    return { ...error, status: (await handle.status())! };
  };
  const logged = (event: string) =>
    waitFor(event, () => worker.logged().find(({ message }) => message.event === event)?.message);
  return { fixture, queue, worker, push, run, failureOf, logged };
}

export async function site(options?: Parameters<typeof openSite>[0]) {
  const opened = await openSite(options);
  onTestFinished(() => opened.fixture.close());
  return opened;
}
