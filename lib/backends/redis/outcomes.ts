import {
  type ClaimedMessage,
  type Mark,
  type Outcome,
  type OutcomeQuery,
  type OutcomeStore,
  type StateSnapshot,
  tagOfId,
  tagOfQueue,
} from '../../contract/index.js';
import { partsOf } from '../../internal/batcher.js';
import type { Argument } from './connection.js';
import { IDS_PER_SCRIPT, jobOf } from './job-browser.js';
import { type Keyspace, queueKey } from './keyspace.js';
import { MAX_QUEUES } from './packed-arguments.js';
import { runScript } from './run-script.js';
import { SCRIPTS } from './scripts.generated.js';
import { isReply, translated } from './server-errors.js';
import { ACTION } from './state/shards.js';

/** The most outcomes that one script lists or removes. The server does nothing else while it runs. */
const OUTCOMES_PER_SCRIPT = 1_000;

const WAITING_SERIAL = /^(?!\S*leased ).*q1\|\d+\|(\d+)\|/s;

type Found = Outcome | ClaimedMessage;

/** One entry in the result of scripts/find-statuses.lua. */
type StatusReply =
  | 0
  | [text: Buffer, finishedAt: Buffer]
  | [state: Buffer, member: Buffer, dueAt: Buffer, largeBody: Buffer, claim: Buffer];

/** Each queue has a hash of its outcomes, and a sorted set of their times. outcome-acks.ts appends to them. */
export class RedisOutcomes implements OutcomeStore {
  readonly #keyspace: Keyspace;
  /** The registered queues by their tag, as they were last read. */
  #queuesByTag = new Map<string, string[]>();

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
  }

  /** They take the same commands as the queues and the state store. */
  async checkPermissions(): Promise<void> {}

  find(ids: readonly string[]): Promise<StateSnapshot<Found | null>> {
    return translated(ACTION, this.#find(ids));
  }

  async #find(ids: readonly string[]): Promise<StateSnapshot<Found | null>> {
    const found = new Map<string, Found>();
    const known = this.#queuesByTag;
    let now = await this.#findIn(ids, (tag) => known.get(tag) ?? [], found);
    const missing = ids.filter((id) => !found.has(id));
    if (missing.length > 0) {
      // A producer registers a queue before its first push, so only a queue that is new can have the others.
      const latest = (this.#queuesByTag = Map.groupBy(await this.#keyspace.queues(), tagOfQueue));
      const newQueues = (tag: string) =>
        (latest.get(tag) ?? []).filter((queue) => !known.get(tag)?.includes(queue));
      now = Math.max(now, await this.#findIn(missing, newQueues, found));
    }
    return { now, records: ids.map((id) => found.get(id) ?? null) };
  }

  /** Adds to `found`, and returns the server's time, or 0 without a request. */
  async #findIn(
    ids: readonly string[],
    queuesOf: (tag: string) => readonly string[],
    found: Map<string, Found>,
  ) {
    const findPart = async (queue: string, part: readonly string[]): Promise<number> => {
      const [now, ...replies] = await this.#keyspace.run<[number, ...StatusReply[]]>(
        'findStatuses',
        queue,
        part,
      );
      for (const [index, reply] of replies.entries())
        if (reply !== 0) found.set(part[index] as string, statusOf(queue, part[index] as string, reply));
      return now;
    };
    const requests = [...Map.groupBy(ids, tagOfId)].flatMap(([tag, ofTag]) =>
      queuesOf(tag).flatMap((queue) => partsOf(ofTag, IDS_PER_SCRIPT).map((part) => findPart(queue, part))),
    );
    return Math.max(0, ...(await Promise.all(requests)));
  }

  /** The locator of a waiting job ends with the head of its member. See scripts/parts/locate.lua. */
  async stillWait(messages: readonly Mark[]): Promise<boolean[]> {
    const { connection, prefix } = this.#keyspace;
    const waiting = new Set<Mark>();
    const check = async (queue: string, part: readonly Mark[]): Promise<void> => {
      const fields = [queueKey(prefix, queue, 'locators'), ...part.map(({ id }) => id)];
      const locators = (await connection.send('hmget', fields)) as unknown[];
      for (const [index, message] of part.entries())
        if (Number(WAITING_SERIAL.exec(String(locators[index]))?.[1]) === message.serial)
          waiting.add(message);
    };
    const checks = [...Map.groupBy(messages, ({ queue }) => queue)].flatMap(([queue, ofQueue]) =>
      partsOf(ofQueue, OUTCOMES_PER_SCRIPT).map((part) => check(queue, part)),
    );
    await translated(ACTION, Promise.all(checks));
    return messages.map((message) => waiting.has(message));
  }

  async list(queue: string, query: OutcomeQuery): Promise<StateSnapshot<Outcome>> {
    const records: Outcome[] = [];
    for (let { after } = query; ; after = records.at(-1)) {
      const limit = Math.min(query.limit - records.length, OUTCOMES_PER_SCRIPT);
      const page = await translated(ACTION, this.#list([queue], { ...query, after, limit }));
      records.push(...page.records);
      if (page.records.length < limit || records.length >= query.limit) return { now: page.now, records };
    }
  }

  oldest(): Promise<StateSnapshot<Outcome>> {
    return translated(ACTION, this.#oldest());
  }

  async #oldest(): Promise<StateSnapshot<Outcome>> {
    const query = { isNewestFirst: false, isBrief: true, limit: 1 };
    const read = (queues: readonly string[]): Promise<StateSnapshot<Outcome>[]> =>
      this.#list(queues, query).then(
        (page) => [page],
        // The server may be sharded, or the user may reach only some queues.
        async (error: unknown) => {
          if (!isReply(error)) throw error;
          return queues.length === 1 ? [] : (await Promise.all(queues.map((queue) => read([queue])))).flat();
        },
      );
    const pages = (await Promise.all(partsOf(await this.#keyspace.queues(), MAX_QUEUES).map(read))).flat();
    return { now: pages[0]?.now ?? 0, records: pages.flatMap(({ records }) => records) };
  }

  async #list(queues: readonly string[], query: OutcomeQuery): Promise<StateSnapshot<Outcome>> {
    const { connection, prefix } = this.#keyspace;
    const { isNewestFirst, isBrief = false, limit, offset = 0, after } = query;
    const keys = queues.flatMap((queue) =>
      SCRIPTS.listOutcomes.keys.map((key) => queueKey(prefix, queue, key)),
    );
    const args: Argument[] = [Number(isNewestFirst), Number(isBrief), limit, offset];
    if (after !== undefined) args.push(after.finishedAt, after.id);
    const [now, ...pages] = await runScript<[number, ...Buffer[][]]>(
      connection,
      SCRIPTS.listOutcomes,
      keys,
      args,
    );
    const records = pages.flatMap((page, index) =>
      partsOf(page, 3).map(([id, finishedAt, text]) =>
        outcomeOf(queues[index] as string, String(id), text, finishedAt),
      ),
    );
    return { now, records };
  }

  async count(queues: readonly string[]): Promise<number> {
    const { connection, prefix } = this.#keyspace;
    const sizes = queues.map((queue) => connection.send('zcard', [queueKey(prefix, queue, 'outcome-times')]));
    return (await translated(ACTION, Promise.all(sizes))).reduce<number>(
      (sum, size) => sum + Number(size),
      0,
    );
  }

  async remove(queue: string, ids: readonly string[]): Promise<void> {
    for (const part of partsOf(ids, OUTCOMES_PER_SCRIPT))
      await translated(ACTION, this.#keyspace.run('removeOutcomes', queue, part));
  }
}

function statusOf(queue: string, id: string, reply: Exclude<StatusReply, 0>): Found {
  if (reply.length === 2) return outcomeOf(queue, id, ...reply);
  return { ...(jobOf(queue, reply) as ClaimedMessage), claim: String(reply[4]) || null };
}

function outcomeOf(queue: string, id: string, stored: unknown, finishedAt: unknown): Outcome {
  const text = String(stored);
  const space = text.indexOf(' ');
  const expiresAt = Number(text.slice(0, space));
  return { id, queue, finishedAt: Number(String(finishedAt)), expiresAt, value: text.slice(space + 1) };
}
