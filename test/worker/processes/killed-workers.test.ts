import { afterEach, describe, expect, it, vi } from 'vitest';
import type { Queue } from '../../../lib/api/index.js';
import { Deaf, KILL_POINTS, Step } from '../../support/apps/failing.jobs.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { newPostgresFixture } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import type { WorkerProcess } from '../../support/processes/worker-process.js';
import { waitFor } from '../../support/eventually.js';

// Several processes start one after another, on a machine that may be busy.
vi.setConfig({ testTimeout: 180_000 });

let fixture: ProcessFixture;
let queue: Queue;
let leaseSeconds: number;

async function open(opened: ProcessFixture, lease: number): Promise<void> {
  [fixture, leaseSeconds] = [opened, lease];
  queue = await fixture.open(leaseSeconds);
}

afterEach(() => fixture.close());

const startWorker = (...args: string[]): WorkerProcess =>
  fixture.startWorker('failing-worker', { leaseSeconds, args });

/** Keeps so many workers alive, starting another for each that ended, until `done`; answers how many had ended. */
async function supervise(
  count: number,
  args: readonly string[],
  done: () => Promise<boolean>,
): Promise<number> {
  const alive = (worker: WorkerProcess): boolean =>
    worker.child.exitCode === null && worker.child.signalCode === null;
  await waitFor(
    'the end of the work of workers that are killed',
    async () => {
      const missing = count - fixture.workers.filter(alive).length;
      for (let started = 0; started < missing; started += 1) startWorker(...args);
      return done();
    },
    240_000,
  );
  return fixture.workers.filter((worker) => !alive(worker)).length;
}

// Release tier: it starts more than fifty processes, and waits for real leases.
describe.runIf(isTested('sqlite'))('a chain whose worker is killed at every step', () => {
  const CHAINS = 5;
  const STEPS = 10;
  const KILLS = CHAINS * STEPS;

  it(
    `loses no step and runs none again after its ack, ${KILLS} kills long`,
    { tags: ['release'], timeout: 270_000 },
    async () => {
      await open(new ProcessFixture(), 1);
      const ids = new Map<string, string>();
      for (let chain = 0; chain < CHAINS; chain += 1) {
        const steps = Array.from({ length: STEPS }, (_, step) => {
          return new Step(chain, step, KILL_POINTS[(chain + step) % KILL_POINTS.length] ?? KILL_POINTS[0]);
        });
        for (const [step, id] of (await queue.chain(steps)).entries()) ids.set(id, `${chain}.${step}`);
      }
      // A worker may be killed between the ack and its own line of it, so the store is asked what is left.
      const killed = await supervise(3, ['--queue=steps'], async () => {
        const { ready, delayed, reserved } = await queue.counts('steps');
        return ready + (delayed ?? 0) + (reserved ?? 0) === 0;
      });
      const seen: string[] = [];
      const acked = new Set<string>();
      for (const { event, id = '' } of fixture.history()) {
        if (event === 'JobSucceeded') acked.add(id);
        if (event !== 'start') continue;
        expect(acked.has(id), `step ${ids.get(id)} ran again after its ack`).toBe(false);
        if (!seen.includes(id)) seen.push(id);
      }
      console.log(
        `${killed} workers were killed over ${ids.size} steps; ${fixture.lines('start').length} deliveries`,
      );
      expect(killed).toBeGreaterThanOrEqual(KILLS);
      expect(new Set(seen)).toEqual(new Set(ids.keys()));
      for (let chain = 0; chain < CHAINS; chain += 1) {
        const order = seen.map((id) => ids.get(id) ?? '').filter((name) => name.startsWith(`${chain}.`));
        expect(order).toEqual(Array.from({ length: STEPS }, (_, step) => `${chain}.${step}`));
      }
    },
  );
});

describe.runIf(isTested('postgres'))('a handler that ignores its signal', () => {
  it(
    'is settled once, keeps its slot, and ends the worker with 1 when all slots are abandoned',
    { tags: ['release', 'versions'] },
    async () => {
      await open(await newPostgresFixture(), 90);
      await queue.pushMany([new Deaf(), new Deaf()]);
      const worker = startWorker('--queue=deaf', '--concurrency=2');
      await fixture.seen('aborted', 2);
      expect(await worker.exit()).toBe(1);
      expect(fixture.lines('start')).toHaveLength(2);
      expect(fixture.lines('JobFailedPermanently')).toHaveLength(2);
      expect(await queue.counts('deaf')).toMatchObject({ ready: 0, reserved: 0, failed: 2 });
    },
  );
});
