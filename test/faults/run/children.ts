import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { FaultRun } from './fault-run.js';

/** How long a child may outlive its worker. */
const GRACE_MS = 2_000;
const POLL_INTERVAL_MS = 250;

/** A container may have no process that reaps orphans, so a zombie counts as ended. */
async function isRunning(pid: number): Promise<boolean> {
  try {
    const { stdout } = await promisify(execFile)('ps', ['-o', 'stat=', '-p', String(pid)]);
    return !stdout.trim().startsWith('Z');
  } catch (error) {
    if ((error as { code?: unknown }).code === 1) return false;
    throw error;
  }
}

/** Call when a worker has exited. Records and kills each of its children that does not end in time. */
export async function endOrphans({ history, writer }: FaultRun, worker: string): Promise<void> {
  const deadline = performance.now() + GRACE_MS;
  for (const { child } of history.of('child-up', worker)) {
    while (performance.now() < deadline && (await isRunning(child))) await sleep(POLL_INTERVAL_MS);
    if (!(await isRunning(child))) continue;
    writer.write({ kind: 'orphan', child });
    process.kill(child, 'SIGKILL');
  }
}
