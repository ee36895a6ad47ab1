import type { Argument, RedisConnection } from '../../../backends/redis/connection.js';
import { translated } from '../../../backends/redis/server-errors.js';
import { ServerRefused } from '../../../contract/index.js';
import type { Removal } from '../transfer-tally.js';
import { FIELDS, READ_JOBS, REMOVE_JOBS, REMOVE_SCHEDULER } from './source-scripts.js';

/** Where jobs wait, in the order in which BullMQ would run them. Only BullMQ 5 uses `paused`. */
export const WAITING_STATES = ['paused', 'wait', 'prioritized', 'delayed'] as const;
const COUNTED = [...WAITING_STATES, 'failed', 'waiting-children', 'repeat'] as const;
const PAGE_JOBS = 500;
const PAGE_BYTES = 2 * 1_024 * 1_024;
/** The low 12 bits of a score in `delayed` order the jobs of one millisecond. */
const SCORES_PER_MS = 4_096;

export type UnfinishedState = (typeof WAITING_STATES)[number] | 'active';
/** BullMQ lists a `stalled` job as active, but its lock has expired. Here it does not count as `active`. */
export type SourceCounts = Readonly<Record<(typeof COUNTED)[number] | 'active' | 'stalled', number>>;
export type Hash = Readonly<Record<string, string | undefined>>;

/** A field that the job does not have is an empty string. */
export interface BullJob extends Readonly<Record<(typeof FIELDS)[number], string>> {
  readonly id: string;
  readonly version: string;
  readonly position: number;
  /** It is 0 unless the job is delayed. */
  readonly dueAt: number;
  readonly hasChildren: boolean;
  readonly isLocked: boolean;
  /** BullMQ adds a job of `keepLastIfActive` when this one has finished. */
  readonly hasSuccessor: boolean;
  /** How long the job keeps its deduplication id: 0 if it has none, or -1 until it has finished. */
  readonly deduplicationMs: number;
}

export interface BullScheduler {
  readonly id: string;
  readonly next: number;
  readonly fields: Hash;
  /** The job that BullMQ has added for `next`. */
  readonly job: { readonly id: string; readonly fields: Hash; readonly dueAt: number };
}

/**
 * One queue of BullMQ 5 or 6 in Redis. It reads the keys itself, because BullMQ's API hides the due times, writes when it
 * opens a queue, and scans the whole list to remove the oldest job.
 */
export class Source {
  readonly #base: string;

  constructor(
    readonly redis: RedisConnection,
    readonly prefix: string,
    readonly name: string,
  ) {
    this.#base = `${prefix}:${name}:`;
  }

  async isCompleted(id: string): Promise<boolean> {
    return (await this.#send('zscore', `${this.#base}completed`, id)) !== null;
  }

  async counts(): Promise<SourceCounts> {
    const ids = await this.#send<Buffer[]>('lrange', `${this.#base}active`, 0, -1);
    const locks = ids.map((id) => `${this.#base}${String(id)}:lock`);
    const active = locks.length === 0 ? 0 : Number(await this.#send('exists', ...locks));
    const stalled = ids.length - active;
    const counts = COUNTED.map(async (state) => {
      const command = ['paused', 'wait'].includes(state) ? 'llen' : 'zcard';
      return [state, Number(await this.#send(command, this.#base + state))];
    });
    return { ...Object.fromEntries(await Promise.all(counts)), active, stalled } as SourceCounts;
  }

  /** A worker names its connection. Where clients cannot be listed, its last check for stalled jobs shows it. */
  async worker(): Promise<'connected' | 'recent' | null> {
    const names = (await this.redis.client()).isCluster ? null : await this.#clientNames();
    if (names === null)
      return Number(await this.#send('exists', `${this.#base}stalled-check`)) ? 'recent' : null;
    const unnamed = `${this.prefix}:${Buffer.from(this.name).toString('base64')}`;
    return names.some((name) => name === unnamed || name.startsWith(`${unnamed}:w:`)) ? 'connected' : null;
  }

  async jobs(state: UnfinishedState, offset: number): Promise<BullJob[]> {
    const rows = await this.#run<unknown[]>(READ_JOBS, state, offset, PAGE_JOBS, PAGE_BYTES);
    return rows.map(([id, version, score, children, ttl, lock, successor, ...fields], index) => ({
      ...(Object.fromEntries(FIELDS.map((name, at) => [name, String(fields[at])])) as Pick<
        BullJob,
        (typeof FIELDS)[number]
      >),
      id: String(id),
      version: String(version),
      position: offset + index,
      dueAt: state === 'delayed' ? dueAtOf(score) : 0,
      hasChildren: children !== 0,
      isLocked: lock !== 0,
      hasSuccessor: successor !== 0,
      deduplicationMs: Number(ttl),
    }));
  }

  /** Removes the jobs that are still as they were read. */
  async remove(state: UnfinishedState, jobs: readonly BullJob[]): Promise<Removal[]> {
    if (jobs.length === 0) return [];
    const args = jobs.flatMap((job) => [job.id, job.timestamp, job.version, job.position]);
    return (await this.#run(REMOVE_JOBS, state, ...args)).map(String) as Removal[];
  }

  async scheduler(offset: number): Promise<BullScheduler | null> {
    const [member] = await this.#send<Buffer[]>('zrange', `${this.#base}repeat`, offset, offset);
    if (member === undefined) return null;
    const id = String(member);
    const next = Number(await this.#send('zscore', `${this.#base}repeat`, id));
    const jobId = `repeat:${id}:${next}`;
    const [fields, job, score] = await Promise.all([
      this.hash(`repeat:${id}`),
      this.hash(jobId),
      this.#send('zscore', `${this.#base}delayed`, jobId),
    ]);
    return { id, next, fields, job: { id: jobId, fields: job, dueAt: dueAtOf(score) } };
  }

  /** A scheduler goes on only when its next job starts. */
  async hasLiveScheduler(id: string): Promise<boolean> {
    const next = await this.#send('zscore', `${this.#base}repeat`, id);
    const { timestamp, finishedOn } = await this.hash(`repeat:${id}:${Number(next)}`);
    return timestamp !== undefined && finishedOn === undefined;
  }

  async removeScheduler({ id, job }: BullScheduler, withJob: boolean): Promise<void> {
    await this.#run(REMOVE_SCHEDULER, id, ...(withJob ? [job.id] : []));
  }

  /** Returns the names of the clients of this database, or null if the server does not tell. */
  async #clientNames(): Promise<string[] | null> {
    try {
      const [id, list] = await Promise.all([this.#send('client', 'id'), this.#send('client', 'list')]);
      const field = (line: string, name: string): string =>
        new RegExp(`(?:^| )${name}=(\\S*)`).exec(line)?.[1] ?? '';
      const lines = String(list).split('\n');
      const own = lines.find((line) => field(line, 'id') === String(id));
      if (own === undefined) return null;
      return lines
        .filter((line) => field(line, 'db') === field(own, 'db'))
        .map((line) => field(line, 'name'));
    } catch (error) {
      if (error instanceof ServerRefused) return null;
      throw error;
    }
  }

  async hash(key: string): Promise<Hash> {
    const flat = (await this.#run("return redis.call('HGETALL', KEYS[1] .. ARGV[1])", key)).map(String);
    return Object.fromEntries(flat.flatMap((name, at) => (at % 2 === 0 ? [[name, flat[at + 1]]] : [])));
  }

  #run<Item>(script: string, ...args: Argument[]): Promise<Item[]> {
    return this.#send('eval', script, 1, this.#base, ...args);
  }

  #send<Reply>(command: string, ...args: Argument[]): Promise<Reply> {
    return translated(`The BullMQ queue "${this.name}"`, this.redis.send(command, args) as Promise<Reply>);
  }
}

function dueAtOf(score: unknown): number {
  return Math.floor(Number(score) / SCORES_PER_MS);
}
