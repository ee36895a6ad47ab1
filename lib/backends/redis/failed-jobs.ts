import {
  type FailedJobsById,
  type FailedJobsPage,
  type FailedJobsQuery,
  type Failure,
  invalidCursor,
  type JobRun,
  type NewBody,
  pageOf,
  type PlacedPage,
  placedPage,
  type PlacedQuery,
  type RetryAllResult,
  type RetryOutcome,
  type Slice,
  type StoredFailedJob,
} from '../../contract/index.js';
import { Batchers, deleteInBatches } from '../../internal/batcher.js';
import type { Keyspace } from './keyspace.js';
import { readMember, refOf } from './member.js';
import { translated } from './server-errors.js';
import type { SizeLimit } from './size-limit.js';

/** The most failed jobs that one script moves or deletes. */
const BATCH_SIZE = 100;

/** Indexed by the reply of scripts/retry-failed.lua. */
const OUTCOMES: readonly RetryOutcome[] = ['missing', 'retried', 'duplicate'];

/** A failed job and the time of its failure in microseconds. */
interface Listed {
  readonly time: number;
  readonly job: StoredFailedJob;
}

function newestFirst(pages: readonly (readonly Listed[])[]): Listed[] {
  return ([] as Listed[])
    .concat(...pages)
    .sort((a, b) => b.time - a.time || (a.job.queue < b.job.queue ? -1 : 1));
}

/** Each queue keeps its failed jobs in a hash and an index. A call without a queue merges all of them. */
export class FailedJobs {
  readonly inQueue: FailedJobsById = {
    findFailed: (id, queue) => translated('failed jobs', this.#findIn(queue, id)),
    retryFailed: (id, queue, serial) => translated('failed jobs', this.#retryOneIn(queue, id, serial)),
    forgetFailed: (id, queue) => translated('failed jobs', this.#forgetIn(queue, id)),
  };

  readonly #keyspace: Keyspace;
  readonly #sizeLimit: SizeLimit;
  readonly #onRetried: (queue: string) => void;
  readonly #deletions = new Batchers<string, number>((queue) => ({
    maxCount: BATCH_SIZE,
    send: (ids) => this.#keyspace.run<number[]>('forgetFailed', queue, ids),
  }));

  constructor(keyspace: Keyspace, sizeLimit: SizeLimit, onRetried: (queue: string) => void) {
    this.#sizeLimit = sizeLimit;
    this.#keyspace = keyspace;
    this.#onRetried = onRetried;
  }

  /** Newest first, then by queue. The cursor is the time and the queue of a page's last job. */
  async list({ queue, limit, cursor }: FailedJobsQuery): Promise<FailedJobsPage> {
    const boundOf = boundsAfter(cursor);
    const queues = await this.#queuesOf(queue);
    // Each queue first gives its likely share. It is read further only if all of that is on the page.
    const share = Math.min(limit + 1, Math.ceil((2 * limit) / queues.length) + 1);
    const shares = await Promise.all(queues.map((name) => this.#page(name, boundOf(name), share)));
    let found = newestFirst(shares);
    const ends = new Set(share > limit ? [] : shares.map((page) => page.at(-1)));
    for (let index = 0; index < Math.min(limit, found.length); index += 1) {
      const last = found[index] as Listed;
      if (ends.has(last))
        found = newestFirst([found, await this.#page(last.job.queue, `(${last.time}`, limit - index)]);
    }
    return pageOf(
      found,
      limit,
      ({ job }) => job,
      ({ time, job }) => `${time}:${job.queue}`,
    );
  }

  async newest(queue: string, { after, limit }: PlacedQuery): Promise<PlacedPage<StoredFailedJob>> {
    // Two queues can have a failure in the same microsecond.
    const bound = after === undefined ? '+inf' : `${queue < after[1] ? '' : '('}${after[0]}`;
    const page = await this.#page(queue, bound, limit);
    return placedPage(
      page.map(({ time, job }) => ({ item: job, place: [time, queue] })),
      limit,
    );
  }

  async slice(queue: string, { offset, limit, isReversed }: Slice): Promise<StoredFailedJob[]> {
    return (await this.#page(queue, isReversed ? '-inf' : '+inf', limit, offset)).map(({ job }) => job);
  }

  find(id: string, queue?: string): Promise<StoredFailedJob | null> {
    return this.#inAnyQueue(queue, null, (name) => this.#findIn(name, id));
  }

  retry(id: string, queue?: string, serial?: number): Promise<RetryOutcome> {
    return this.#inAnyQueue(queue, 'missing', (name) => this.#retryOneIn(name, id, serial));
  }

  async retryWith(id: string, queue: string, serial: number, replacement: NewBody): Promise<RetryOutcome> {
    const tooLarge = await this.#sizeLimit.check([{ id, queue, body: replacement.body }], 'rerun()');
    if (tooLarge) throw tooLarge;
    return (await this.#retryIn(queue, [id], serial, replacement))[0] ?? 'missing';
  }

  /** Oldest first, up to the newest failure at the start, so that a job that fails again is not retried twice. */
  async retryAll(queue: string | undefined, onRetried?: (id: string) => void): Promise<RetryAllResult> {
    const counts = { retried: 0, duplicates: 0 };
    for (const name of await this.#queuesOf(queue)) {
      for (let range = ['-inf', '']; ;) {
        const page = await this.#keyspace.run<Buffer[]>('oldestFailed', name, [...range, BATCH_SIZE]);
        const [latest, last, ...ids] = page.map(String);
        if (latest === undefined) break;
        const outcomes = await this.#retryIn(name, ids);
        for (const [index, id] of ids.entries()) if (outcomes[index] === 'retried') onRetried?.(id);
        counts.retried += outcomes.filter((outcome) => outcome === 'retried').length;
        counts.duplicates += outcomes.filter((outcome) => outcome === 'duplicate').length;
        range = [`(${last}`, latest];
      }
    }
    return counts;
  }

  forget(id: string, queue?: string): Promise<boolean> {
    return this.#inAnyQueue(queue, false, (name) => this.#forgetIn(name, id));
  }

  async flush(queue: string | undefined, before?: Date): Promise<number> {
    const latest = before === undefined ? '+inf' : `(${before.getTime()}000`;
    let deleted = 0;
    for (const name of await this.#queuesOf(queue)) {
      deleted += await deleteInBatches(BATCH_SIZE, (limit) =>
        this.#keyspace.run('flushFailed', name, [limit, latest]),
      );
    }
    return deleted;
  }

  async #page(queue: string, bound: string, limit: number, offset = 0): Promise<Listed[]> {
    const reply = await this.#keyspace.run<Buffer[]>('listFailed', queue, [bound, limit, offset]);
    const page: Listed[] = [];
    for (let at = 0; at < reply.length; at += 3)
      page.push(readRecord(queue, (reply[at] as Buffer).toString(), reply[at + 1] as Buffer, reply[at + 2]));
    return page;
  }

  async #findIn(queue: string, id: string): Promise<StoredFailedJob | null> {
    const [record, largeBody] = await this.#keyspace.run<Buffer[]>('findFailed', queue, [id]);
    return record === undefined ? null : readRecord(queue, id, record, largeBody).job;
  }

  async #forgetIn(queue: string, id: string): Promise<boolean> {
    return (await this.#deletions.of(queue).add(id)) === 1;
  }

  async #retryOneIn(queue: string, id: string, serial?: number): Promise<RetryOutcome> {
    return (await this.#retryIn(queue, [id], serial))[0] ?? 'missing';
  }

  async #retryIn(
    queue: string,
    ids: readonly string[],
    serial?: number,
    replacement?: NewBody,
  ): Promise<RetryOutcome[]> {
    const { v = '', body = '' } = replacement ?? {};
    const args = [serial ?? '', v, refOf(body), body, ...ids];
    const replies = await this.#keyspace.run<number[]>('retryFailed', queue, args);
    const outcomes = replies.map((reply) => OUTCOMES[reply] ?? 'missing');
    if (outcomes.includes('retried')) this.#onRetried(queue);
    return outcomes;
  }

  async #queuesOf(queue: string | undefined): Promise<readonly string[]> {
    return queue === undefined ? this.#keyspace.queues() : [queue];
  }

  /** An id is enough to find a job, so the caller's queue only says where to look first. */
  async #inAnyQueue<Result>(
    first: string | undefined,
    missing: Result,
    attempt: (queue: string) => Promise<Result>,
  ): Promise<Result> {
    const inFirst = first === undefined ? missing : await attempt(first);
    if (inFirst !== missing) return inFirst;
    for (const name of await this.#keyspace.queues()) {
      const result = name === first ? missing : await attempt(name);
      if (result !== missing) return result;
    }
    return missing;
  }
}

/** Returns a function that gives each queue's upper bound of ZREVRANGEBYSCORE for the page after the cursor. */
function boundsAfter(cursor: string | undefined): (queue: string) => string {
  if (cursor === undefined) return () => '+inf';
  const [, time, lastQueue = ''] = /^(\d{1,16}):([\w-]+)$/.exec(cursor) ?? [];
  if (time !== undefined) return (queue) => (queue > lastQueue ? time : `(${time}`);
  throw invalidCursor();
}

/** Reads a record that scripts/parts/failed.lua wrote. */
function readRecord(queue: string, id: string, record: Buffer, largeBody: unknown): Listed {
  const [at = '', length = ''] = record.toString('latin1', 0, 32).split('|', 2);
  const time = Number(at);
  const start = at.length + length.length + 2;
  const end = start + Number(length);
  const { run, ...failure } = JSON.parse(record.toString('utf8', start, end)) as Failure & { run?: JobRun };
  const { header, body } = readMember(record.subarray(end), largeBody);
  return {
    time,
    job: {
      id,
      queue,
      header,
      body,
      failure,
      failedAt: new Date(time / 1_000),
      place: time,
      ...(run && { run }),
    },
  };
}
