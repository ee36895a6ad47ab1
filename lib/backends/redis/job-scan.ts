import { type JobScan, SCAN_PAGE_BYTES, SCAN_PAGE_JOBS, type StoredJob } from '../../contract/index.js';
import type { Argument } from './connection.js';
import { storedJobOf } from './job-browser.js';
import type { Keyspace } from './keyspace.js';
import { translated } from './server-errors.js';

/** The server does nothing else while a script runs. */
const VALUES_PER_SCRIPT = SCAN_PAGE_JOBS / 2;

/** The result of scripts/scan-jobs.lua. */
type Reply = [
  members: Buffer[],
  states: Buffer,
  bodies: [index: number, body: Buffer][],
  mark: Buffer,
  ...cursor: Argument[],
];

/** Reads one queue after another. scripts/scan-jobs.lua explains why no job is missed. */
export class RedisJobScan implements JobScan {
  readonly #keyspace: Keyspace;
  readonly #queues: readonly string[] | null;
  /** When the last complete scan of each queue began. */
  readonly #marks = new Map<string, string>();

  constructor(keyspace: Keyspace, queues: readonly string[] | null) {
    this.#keyspace = keyspace;
    this.#queues = queues;
  }

  async *pages(): AsyncIterable<readonly StoredJob[]> {
    const queues = this.#queues ?? (await translated('browse()', this.#keyspace.queues()));
    for (const queue of queues) yield* this.#pagesOf(queue);
  }

  async *#pagesOf(queue: string): AsyncIterable<StoredJob[]> {
    let cursor: Argument[] = [];
    let firstMark: string | undefined;
    do {
      const args = [VALUES_PER_SCRIPT, SCAN_PAGE_BYTES, this.#marks.get(queue) ?? '', ...cursor];
      const reply = this.#keyspace.run<Reply>('scanJobs', queue, args);
      const [members, states, bodies, mark, ...next] = await translated('browse()', reply);
      firstMark ??= String(mark);
      cursor = next;
      if (members.length > 0) yield jobsOf(queue, members, String(states).split(' '), new Map(bodies));
    } while (cursor.length > 0);
    this.#marks.set(queue, firstMark);
  }
}

function jobsOf(
  queue: string,
  members: Buffer[],
  states: string[],
  bodies: Map<number, Buffer>,
): StoredJob[] {
  return members.map((member, index) => {
    const text = states[index] ?? '';
    const state = text === '' ? 'ready' : text.startsWith('d') ? 'delayed' : 'reserved';
    return storedJobOf(queue, state, member, text.slice(1), bodies.get(index));
  });
}
