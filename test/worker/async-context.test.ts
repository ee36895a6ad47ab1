// @module-tag no-server
import { AsyncLocalStorage } from 'node:async_hooks';
import { expect, test } from 'vitest';
import { JobSucceeded } from '../../lib/events/index.js';
import { Job } from '../../lib/jobs/index.js';
import { deferred } from '../support/eventually.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const tenant = new AsyncLocalStorage<string>();

// This test comes first, because it needs a process in which no store has been set yet.
test('the first store of a process does not reach the jobs that are already running', async () => {
  const fixture = new WorkerFixture();
  const seen: unknown[] = [];
  const bothRun = deferred();
  let running = 0;
  fixture.handler = async (_delivery, { label }) => {
    running += 1;
    if (running === 2) bothRun.resolve();
    await bothRun.promise;
    seen.push(tenant.getStore());
    tenant.enterWith(label);
  };
  await fixture.queue.pushMany([new LabelledJob('a'), new LabelledJob('b')]);
  await fixture.worker({ concurrency: 2, maxJobs: 2 }).run();
  expect(seen).toEqual([undefined, undefined]);
});

test.each([1, 5])(
  'a job starts without the store of an earlier job, at concurrency %d',
  async (concurrency) => {
    const fixture = new WorkerFixture();
    const seen = [];
    fixture.handler = (_delivery, { label }) => {
      seen.push(tenant.getStore());
      tenant.enterWith(label);
    };
    for (let n = 0; n < 20; n += 1) await fixture.push(`tenant ${n}`);
    await fixture.worker({ concurrency, maxJobs: 20 }).run();
    expect(seen).toEqual(Array.from({ length: 20 }, () => undefined));
  },
);

test('a job neither sees nor changes the store of the code that runs the worker', async () => {
  const fixture = new WorkerFixture();
  const seen = [];
  fixture.handler = () => {
    seen.push(tenant.getStore());
    tenant.enterWith('job');
  };
  fixture.listener = () => void seen.push(tenant.getStore() === 'request');
  await fixture.push('a');
  await tenant.run('request', async () => {
    await fixture.worker({}, [JobSucceeded]).processNext(1);
    expect(tenant.getStore()).toBe('request');
  });
  expect(seen).toEqual([undefined, false]);
});

class Timed extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, timeoutSeconds: 0.05 })(Timed);

test("an abort listener does not run with another job's store", async () => {
  const fixture = new WorkerFixture(new ScriptedBackend(), [LabelledJob, Timed]);
  const aborted = deferred();
  fixture.handler = async (delivery, { label }) => {
    tenant.enterWith(label);
    // A short lease makes this job the one that sets the worker's shared timer.
    if (label === 'other') await delivery.extend(0.03);
    else delivery.signal.addEventListener('abort', () => aborted.resolve(tenant.getStore()));
    await aborted.promise;
  };
  await fixture.queue.pushMany([new Timed('timed'), new LabelledJob('other')]);
  await fixture.worker({ concurrency: 2, maxJobs: 2 }).run();
  expect(await aborted.promise).not.toBe('other');
});
