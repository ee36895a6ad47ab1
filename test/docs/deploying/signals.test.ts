// @module-tag no-server
// What the deployment page says about SIGTERM in the middle of a job. The release step nest-new runs the page's files.
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { Container } from '../../../scripts/package/getting-started/container.mjs';
import type { Queue } from '../../../lib/api/index.js';
import { Work } from '../../support/apps/work.job.js';
import { waitFor } from '../../support/eventually.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';

// Processes that start on a machine that is busy with other tests.
vi.setConfig({ testTimeout: 90_000 });

const folder = temporaryFolder();

let fixture: ProcessFixture;
let queue: Queue;
let started: Container | null = null;

beforeEach(async () => {
  fixture = new ProcessFixture();
  queue = await fixture.open(90);
  await queue.push(new Work(0, 'hold'));
});

afterEach(async () => {
  await started?.kill();
  started = null;
  await fixture.close();
});

afterAll(() => folder.remove());

const node = process.execPath;
const script = join(process.cwd(), 'build/apps/work-worker.js');
const worker = [node, script, '--queue=work', '--poll-timeout=1'];

test('a worker drains after SIGTERM, live and not ready, and exits with 0', async () => {
  const process = fixture.startWorker('work-worker', { leaseSeconds: 90, args: ['--health-port=0'] });
  await fixture.seen('start');
  const [, port] = /"event":"worker\.health".*"port":(\d+)/.exec(process.output) ?? [];
  const probe = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).status;
  expect([await probe('/live'), await probe('/ready')]).toEqual([200, 200]);
  process.signal('SIGTERM');
  await waitFor('the drain', () => process.output.includes('worker.draining'));
  expect([await probe('/live'), await probe('/ready')]).toEqual([200, 503]);
  fixture.letGo();
  expect(await process.exit()).toBe(0);
  expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 0 });
});

async function startInJob(command: readonly string[], cwd?: string): Promise<Container> {
  // The fixture's workers keep their files in the folder of its database.
  const files = dirname(fixture.databaseFile);
  const env = {
    ...process.env,
    DATABASE_FILE: fixture.databaseFile,
    HISTORY_FILE: join(files, 'history'),
    HOLD_FILE: join(files, 'hold'),
    LEASE_SECONDS: '90',
  };
  started = new Container(command, { env, ...(cwd === undefined ? {} : { cwd }) });
  await fixture.seen('start');
  return started;
}

// Needs unshare, a shell and npm.
describe('as process 1, in the middle of a job', { tags: ['release'] }, () => {
  test('node gets SIGTERM: the job ends, and the exit code is 0', async () => {
    const one = await startInJob(worker);
    one.terminate();
    await waitFor('the drain', () => one.output.includes('worker.draining'));
    fixture.letGo();
    expect(await one.end()).toBe(0);
    expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 0 });
  });

  test('a shell that stays keeps SIGTERM from the worker, which goes on to take jobs', async () => {
    // As Debian's sh does with every command. The last word keeps shells that replace themselves from doing so.
    const one = await startInJob(['/bin/sh', '-c', `${worker.join(' ')}; true`]);
    one.terminate();
    await queue.push(new Work(1, 'quick'));
    fixture.letGo();
    await fixture.seen('JobSucceeded', 2);
    expect(one.hasExited).toBe(false);
    expect(one.output).not.toContain('worker.stopping');
  });

  test('npm run ends at SIGTERM, and the job with it, which stays reserved', async () => {
    const scripts = { worker: worker.join(' ') };
    writeFileSync(
      join(folder.path, 'package.json'),
      JSON.stringify({ name: 'shop', version: '1.0.0', scripts }),
    );
    const one = await startInJob(['npm', 'run', 'worker'], folder.path);
    one.terminate();
    expect(await one.end()).not.toBe(0);
    expect(one.output).not.toContain('worker.draining');
    expect(await queue.counts('work')).toMatchObject({ ready: 0, reserved: 1 });
  });
});
