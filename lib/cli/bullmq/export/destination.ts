import type * as BullMQ from 'bullmq';
import { isReply, NoResponse, translated, withoutArguments } from '../../../backends/redis/server-errors.js';
import type { Job } from '../../../bullmq/classes/job.js';
import { PRIORITY_LIMIT } from '../../../bullmq/jobs/job-options.js';
import { within } from '../../../internal/deadline.js';
import { storedOptionsOf } from '../import/convert.js';
import type { Source } from '../import/source.js';
import { importBullmq } from '../installed-bullmq.js';
import type { CopyResult } from '../transfer-tally.js';

const TIMEOUT_MS = 30_000;
/** A BullMQ worker cannot start the job of a scheduler without `repeat`. This one adds no further job. */
const LAST_RUN = { repeat: { every: 1, limit: 1, count: 1 } };

/** BullMQ stores a job under its id, next to these keys of its queue and of other jobs. */
const RESERVED_ID = new RegExp(
  '^(active|wait|waiting-children|paused|id|delayed|prioritized|priority|stalled|stalled-check|completed|failed|repeat|limiter|' +
    'meta|events|pc|marker)$|^(0|metrics|de|dn):|^repeat:(?!.*:\\d+$)|:(lock|logs|dependencies|processed|failed|unsuccessful)$',
);

/** ARGV: a job's id. BullMQ would drop the job in favour of a completed one, or give its integer id to a later job. */
const FREE_ID = `
local base, id, job = KEYS[1], ARGV[1], KEYS[1] .. ARGV[1]
if redis.call('ZREM', base .. 'completed', id) == 1 then redis.call('DEL', job, job .. ':logs', job .. ':processed') end
if id:find('^[1-9]%d*$') and tonumber(id) > tonumber(redis.call('GET', base .. 'id') or 0) then redis.call('SET', base .. 'id', id) end`;

/** ARGV: the job's id and timestamp, and commands as JSON. It runs them and returns 1, unless another job has the id. */
const IF_ADDED = `
if redis.call('HGET', KEYS[1] .. ARGV[1], 'timestamp') ~= ARGV[2] then return 0 end
for _, command in ipairs(cjson.decode(ARGV[3])) do redis.call(command[1], KEYS[1] .. command[2], unpack(command, 3)) end
return 1`;

export interface Copy {
  readonly job: Job;
  readonly dueAt: number | undefined;
  /** It is the next job of a scheduler, which would stop if a completed job stood in for it. */
  readonly hasScheduler?: true;
  /** Commands that apply together with the job. Their keys leave out the queue's prefix. */
  readonly commands: readonly unknown[][];
}

const textOf = (value: unknown): string => String(value).toWellFormed();

export function hashCommand(key: string | undefined, fields: object): unknown[] {
  return ['HSET', key, ...Object.entries(fields).flatMap((entry) => (entry[1] ? entry : []))];
}

/** The BullMQ queue that jobs are exported to. In a dry run it only reads, and returns the results to expect. */
export class Destination {
  #queue: BullMQ.Queue | undefined;

  constructor(
    readonly keys: Source,
    readonly isDryRun: boolean,
  ) {}

  /** Stores the jobs in order. If it throws, none of them may be removed here. */
  async store(copies: readonly Copy[]): Promise<CopyResult[]> {
    const holders = await Promise.all(copies.map((copy) => this.#holderOf(copy)));
    const fresh = copies.filter((_, index) => holders[index] === null);
    const added = await this.change((queue) => add(queue, fresh));
    return holders.map((holder) => holder ?? (added?.shift() === 0 ? 'idInUse' : 'moved'));
  }

  /** Removes a copy again. Returns false if it has started. */
  async withdraw(id: string): Promise<boolean> {
    const { timestamp, processedOn } = await this.keys.hash(id);
    return !!timestamp && !processedOn && (await this.change((queue) => queue.remove(id))) === 1;
  }

  /** Does nothing in a dry run, because BullMQ writes as soon as it opens a queue. */
  async change<Result>(work: (queue: BullMQ.Queue) => Promise<Result>): Promise<Result | undefined> {
    if (this.isDryRun) return undefined;
    const { name, prefix, redis } = this.keys;
    const [{ Queue }, connection] = await Promise.all([importBullmq(), redis.client()]);
    this.#queue ??= new Queue(name, { connection, prefix }).on('error', () => undefined);
    const working = within(TIMEOUT_MS, work(this.#queue)).catch((error: unknown) => {
      throw isReply(withoutArguments(error)) ? error : new NoResponse(true, error);
    });
    return translated(`The BullMQ queue "${name}"`, working);
  }

  async #holderOf({ job, hasScheduler }: Copy): Promise<CopyResult | null> {
    const { id = '', timestamp, data, repeatJobKey } = job;
    if (RESERVED_ID.test(id))
      return new Error('BullMQ keeps its own data under this id. Let a worker finish the job here.');
    const held = await this.keys.hash(id);
    if (Object.keys(held).length === 0) return null;
    const isCopy = held['timestamp'] === String(timestamp) && held['data'] === JSON.stringify(data);
    // The id of a scheduler's job stands for one due time.
    if (!hasScheduler && (isCopy || (repeatJobKey && held['rjk'] === repeatJobKey))) return 'alreadyThere';
    return held['finishedOn'] && (await this.keys.isCompleted(id)) ? null : 'idInUse';
  }
}

/**
 * Returns 1 for each job that was added. `addBulk()` rejects integer ids, resets the attempts and drops duplicates. So
 * BullMQ adds a bare job, and the same transaction completes it.
 */
async function add(queue: BullMQ.Queue, copies: readonly Copy[]): Promise<unknown[]> {
  const { Job } = await importBullmq();
  // BullMQ 6 has moved the client to the backend.
  const client = await (Reflect.get(queue, 'client') ?? queue.getBackend().client);
  const multi: BullMQ.IRedisTransaction & { eval(...args: unknown[]): unknown } = client.multi();
  for (const { job, dueAt, commands } of copies) {
    const { id = '', timestamp, attemptsMade: atm, attemptsStarted: ats, deduplicationId: deid } = job;
    const delay = dueAt === undefined ? 0 : Math.max(dueAt - timestamp, 1);
    const priority = Math.min(job.priority, PRIORITY_LIMIT);
    const opts = storedOptionsOf({ ...(job.repeatJobKey && LAST_RUN), ...job.opts });
    const progress = job.progress && JSON.stringify(job.progress);
    const fields = { opts, progress, atm, ats, deid, delay: job.delay, rjk: job.repeatJobKey };
    const rest = [hashCommand(id, fields), ...commands].map((command) => command.map(textOf));
    multi.eval(FREE_ID, 1, queue.toKey(''), id);
    const bare = new Job(queue, job.name, job.data, { timestamp, delay, priority }, id);
    // Earlier versions of BullMQ 5 would reject the integer id of an imported job.
    await Object.assign(bare, { validateOptions: () => undefined }).addJob(multi);
    multi.eval(IF_ADDED, 1, queue.toKey(''), id, timestamp, JSON.stringify(rest));
  }
  const replies = (await multi.exec()) ?? [];
  for (const [error] of replies) if (error) throw error;
  return copies.map((_, index) => Number(replies[3 * index + 2]?.[1] === 1));
}
