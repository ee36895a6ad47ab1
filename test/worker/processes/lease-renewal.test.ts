// @module-tag no-server
// @module-tag release
// Workers must renew short leases in real time.
import { createRequire } from 'node:module';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Queue } from '../../../lib/api/index.js';
import { Work } from '../../support/apps/work.job.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';

const LEASE_SECONDS = 2;
const SLOW = 0;
const MARKER = 1;

let fixture: ProcessFixture;
let queue: Queue;

beforeEach(async () => {
  fixture = new ProcessFixture();
  queue = await fixture.open(LEASE_SECONDS);
});

afterEach(() => fixture.close());

/** Which jobs the rival has begun once three leases of the slow job have passed. A delayed job marks that time. */
async function rivalBegan(args: readonly string[]): Promise<readonly unknown[]> {
  await queue.push(new Work(SLOW, 'hold'));
  const owner = fixture.startWorker('work-worker', { leaseSeconds: LEASE_SECONDS, args });
  await fixture.seen('start', 1, owner.pid);
  const rival = fixture.startWorker('work-worker', {
    leaseSeconds: LEASE_SECONDS,
    args: ['--concurrency=2'],
    holdFile: 'never',
  });
  await queue.push(new Work(MARKER, 'quick'), { delaySeconds: 3 * LEASE_SECONDS });
  await fixture.seen('end', 1, rival.pid);
  return fixture.lines('start', rival.pid).map((line) => line.n);
}

describe('a job that runs longer than its lease', () => {
  it('is not stolen by a rival while its worker renews the lease', async () => {
    expect(await rivalBegan([])).toEqual([MARKER]);
    fixture.letGo();
    await fixture.seen('JobSucceeded', 2);
    expect(fixture.lines('JobSettlementLost')).toEqual([]);
    expect(fixture.lines('start').filter((line) => line.n === SLOW)).toHaveLength(1);
  });

  it('is stolen when renewal is off', async () => {
    expect(await rivalBegan(['--no-renew'])).toEqual([SLOW, MARKER]);
  });

  it('has its signal aborted within a lease and a busy timeout of the last renewal that another process lets through', async () => {
    await queue.push(new Work(SLOW, 'hold'));
    const worker = fixture.startWorker('work-worker', { leaseSeconds: LEASE_SECONDS });
    await fixture.seen('start', 1, worker.pid);
    const lock = lockFile(fixture.databaseFile);
    const lockedAt = performance.now();
    try {
      await fixture.seen('aborted');
    } finally {
      lock.release();
    }
    // A renewal may have been answered just before the lock; the deadline of the wait for a lock is a sixth of a lease.
    expect(performance.now() - lockedAt).toBeLessThan((1 + 1 / 6) * LEASE_SECONDS * 1_000 + 1_000);
    fixture.letGo();
    await fixture.seen('end');
    expect(worker.child.exitCode).toBeNull();
  });
});

interface SqliteDatabase {
  exec(statement: string): void;
  close(): void;
}

/** Holds the file's write lock, as a long transaction of another process would. */
function lockFile(file: string): { release(): void } {
  const Database = createRequire(import.meta.url)('better-sqlite3') as new (file: string) => SqliteDatabase;
  const database = new Database(file);
  database.exec('begin immediate');
  return {
    release: () => {
      database.exec('rollback');
      database.close();
    },
  };
}
