import { spawnSync } from 'node:child_process';
import { waitFor } from '../eventually.js';

/** A container may have no process that reaps orphans, so a zombie counts as ended. */
export function isRunning(pid: unknown): boolean {
  const { stdout, error } = spawnSync('ps', ['-o', 'stat=', '-p', String(pid)], { encoding: 'utf8' });
  if (error) throw error;
  return /^[^Z]/.test(stdout.trim());
}

export const untilEnded = (pid: unknown, deadlineMs?: number) =>
  waitFor('a process to end', () => !isRunning(pid), deadlineMs);
