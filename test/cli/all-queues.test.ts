import { expect, test } from 'vitest';
import { keepsFailedJobs } from '../../lib/contract/index.js';
import { waitFor } from '../support/eventually.js';
import { newJob } from '../support/backends/jobs.js';
import { mentions } from '../support/mentions.js';
import { interruptedFolder } from './support/between-queues.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { failJob } from './support/fail-job.js';
import { filled } from './support/filled.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { describeOnEachStore } from './support/stores.js';

const QUEUES = ['imports', 'mail', 'reports'];

/** Failed jobs of three queues, as many of each, the oldest of the first. */
async function failMany({ backend }: Store, ofEach: number): Promise<void> {
  const failure = { cause: 'exhausted', error: 'Error', message: 'no', stack: null } as const;
  for (const queue of QUEUES) {
    await backend.store(Array.from({ length: ofEach }, () => newJob({ queue })));
    const items = await backend.reserve([queue], ofEach);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'fail', receipt, failure })));
  }
}

describeOnEachStore('on %s', (_, open) => {
  test.each([
    ['retry', '--all', { retried: 330, duplicates: 0 }],
    ['flush', '--force', { flushed: 330 }],
  ])('failed %s reaches the jobs of every queue, however many there are', async (name, flag, json) => {
    const store = await open();
    await failMany(store, 110);
    expect(await jsonOf(['failed', name, flag], { env: store.env })).toMatchObject({ code: 0, json });
    const counts = await Promise.all(QUEUES.map((queue) => store.backend.count(queue)));
    expect(counts.map(({ failed }) => failed)).toEqual([0, 0, 0]);
    const ready = counts.reduce((sum, count) => sum + count.ready, 0);
    expect(ready).toBe(name === 'retry' ? 330 : 0);
  });
});

test(
  'jobs whose unique keys are in use are skipped, and later jobs are still retried',
  { tags: ['no-server'] },
  async () => {
    const { env, backend } = await sqliteStore();
    await failJob(backend, newJob({ queue: 'mail' }));
    const keys = Array.from({ length: 120 }, (_, n) => String(n).padStart(64, '0'));
    for (const uniqueKey of keys) await failJob(backend, newJob({ queue: 'reports', uniqueKey }));
    await backend.store(keys.map((uniqueKey) => newJob({ queue: 'reports', uniqueKey })));
    const { code, out } = await commandLine(['failed', 'retry', '--all'], { env });
    expect({ code, out }).toEqual({ code: 1, out: expect.stringMatching(mentions(1, 120)) });
    expect((await backend.count('mail')).ready).toBe(1);
  },
);

test.each([
  ['retry', '--all', 'retryAllFailed'],
  ['flush', '--force', 'flushFailed'],
] as const)(
  'failed %s over all queues shows the progress of a queue that takes long',
  { tags: ['no-server'] },
  async (name, flag, operation) => {
    const store = await sqliteStore();
    await failMany(store, 7);
    let written = '';
    const folder = await interruptedFolder(store, operation, async (queue) => {
      if (queue !== 'mail') return;
      const { backend } = store;
      if (!keepsFailedJobs(backend)) throw new Error('Expected a store that keeps failed jobs.');
      const { jobs } = await backend.listFailed({ queue, limit: 4 });
      for (const { id } of jobs) await backend.forgetFailed(id);
      await waitFor('the progress', () => mentions('mail', 4, 7).test(written));
    });
    const options = { folder, onWrite: (text: string) => (written += text) };
    const { code, err } = await commandLine(['failed', name, flag, '--config=config.mjs'], options);
    expect(code).toBe(0);
    expect(err).toMatch(mentions('mail', 4, 7));
  },
);

test.each([
  ['failed retry --all', 'retryAllFailed', { retried: 1 }, 'reports'],
  ['failed flush --force', 'flushFailed', { flushed: 1 }, 'reports'],
  ['clear --force --queue=mail,imports', 'clear', { cleared: [{ queue: 'mail', removed: 4 }] }, 'mail'],
] as const)(
  '%s ends between two queues at the first signal, and says what it did',
  { tags: ['no-server'] },
  async (line, operation, json, done) => {
    const store = await sqliteStore();
    await failJob(store.backend, newJob({ queue: 'alerts' }));
    await filled(store.backend);
    const stop = new AbortController();
    const folder = await interruptedFolder(store, operation, () => stop.abort());
    const argv = [...line.split(' '), '--config=config.mjs', '--json'];
    const { code, out, err } = await commandLine(argv, { folder, stop: stop.signal });
    expect(code).toBe(1);
    expect(JSON.parse(out)).toMatchObject(json);
    expect(err).toMatch(mentions(done));
    expect((await store.backend.count('alerts')).failed).toBe(1);
    expect((await store.backend.count('imports')).ready).toBe(1);
  },
);
