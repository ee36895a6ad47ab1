import { randomBytes } from 'node:crypto';
import { areUniform } from '../../contract/store.js';
import type { NewJob } from '../../contract/index.js';
import { delayMsOf, headOf, rankOf } from './member.js';
import type { WireArgument } from './wire.js';

/** Bodies above this many bytes leave the member, which moves with every transition, for the hash `bodies`. */
const LARGEST_INLINE_BYTES = 2_048;

/** Plain jobs per argument. Their bodies are small, so it stays below the lowest size limit that a server can have. */
const JOBS_PER_TEXT = 250;

function isLarge(body: string): boolean {
  // A character is at most three bytes.
  return body.length * 3 > LARGEST_INLINE_BYTES && Buffer.byteLength(body) > LARGEST_INLINE_BYTES;
}

/** The 7 arguments that scripts/parts/store-job.lua reads for a new job. */
export function argumentsOf(job: NewJob): WireArgument[] {
  const { id, header, body, delaySeconds } = job;
  // Not the id: a step of a chain that was stored twice has it twice, and the first to end would take the body along.
  const ref = isLarge(body) ? randomBytes(12).toString('hex') : '';
  return [
    delayMsOf(delaySeconds),
    rankOf(job),
    header.uniqueKey ?? '',
    id,
    `${headOf(header)}|${id}`,
    ref,
    body,
  ];
}

/**
 * What scripts/store-plain.lua reads, for jobs that go straight to the end of `pending` and hold nothing beside their
 * members; null where one does not. Many share one text: client and server pay more for an argument than for its bytes.
 */
export function plainArgumentsOf(jobs: readonly NewJob[]): WireArgument[] | null {
  if (!areUniform(jobs) || jobs[0].delaySeconds !== 0 || rankOf(jobs[0]) !== 0) return null;
  const lines: string[] = [];
  for (const { id, body } of jobs) {
    // A push makes no line breaks, but what is moved from another backend may have been written by anybody.
    if (isLarge(body) || body.includes('\n') || id.includes('\n')) return null;
    lines.push(id, body);
  }
  const args = [`q1|${headOf(jobs[0].header)}|`];
  for (let from = 0; from < lines.length; from += 2 * JOBS_PER_TEXT) {
    args.push(lines.slice(from, from + 2 * JOBS_PER_TEXT).join('\n'));
  }
  return args;
}

/** Queues where somebody has to look soon, whatever he waits for: at once, or before the next pause ends. */
export function soonQueuesOf(jobs: readonly NewJob[], pauseMs: number): ReadonlySet<string> {
  const queues = new Set<string>();
  for (const { queue, delaySeconds } of jobs) if (delaySeconds * 1_000 < pauseMs) queues.add(queue);
  return queues;
}
