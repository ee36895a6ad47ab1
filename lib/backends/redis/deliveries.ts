import { randomBytes } from 'node:crypto';
import type { RetentionWarnings } from '../../contract/failed-jobs-retention.js';
import { failedSettlement } from '../../contract/failed-outcomes.js';
import {
  leaseSecondsOf,
  limitsOf,
  type NewJob,
  type ReservedItem,
  type SettleOutcome,
  type Settlement,
} from '../../contract/index.js';
import { type Batch, Batchers, requestsOf, resolveAll } from '../../internal/batcher.js';
import { randomText } from '../../internal/random.js';
import type { Argument } from './connection.js';
import type { Keyspace } from './keyspace.js';
import { argumentsOf, delayMsOf, readMember } from './member.js';
import type { RedisSettings } from './redis.options.js';
import { isReply, NoResponse, translateError } from './server-errors.js';
import type { SizeLimit } from './size-limit.js';

/** The most settlements and the most reservations in one script. The server does nothing else while it runs. */
const MAX_SETTLE_BATCH = 500;
const MAX_RESERVE_BATCH = 1_000;

/** Identifies a delivery by its unique token, which is in `leased` and `running` for as long as the delivery lasts. */
export class RedisReceipt {
  /** The token of a grouped job begins with its group and a tab. */
  readonly group: string | undefined;

  constructor(
    readonly queue: string,
    readonly token: string,
  ) {
    const tab = token.indexOf('\t');
    this.group = tab === -1 ? undefined : token.slice(0, tab);
  }
}

export function receiptOf({ receipt }: Settlement): RedisReceipt {
  if (receipt instanceof RedisReceipt) return receipt;
  throw new TypeError(
    'settle(): the receipt is not from the redis backend. Pass the one that reserve() returned.',
  );
}

/** Reserves and settles jobs. Settlements are batched by queue, and a reserve carries the plain acks (ADR 0022). */
export class Deliveries {
  readonly #keyspace: Keyspace;
  readonly #settings: RedisSettings;
  readonly #sizeLimit: SizeLimit;
  readonly #retention: RetentionWarnings;
  /** For each queue that was found empty, when its next delay or lease ends, by `performance.now()`. */
  readonly #nextDueAt = new Map<string, number>();
  /** The queues in which a reserve has found groups or limits. They stay with the script that handles every queue. */
  readonly #limited = new Set<string>();
  readonly #batchers = new Batchers<Settlement, SettleOutcome>((queue) => ({
    maxSize: MAX_SETTLE_BATCH,
    sizeOf: (settlement) => 1 + followUpsOf(settlement).length,
    canBeTaken: isPlainAck,
    send: (settlements) => this.#sendSettlements(queue, settlements),
  }));

  constructor(
    keyspace: Keyspace,
    settings: RedisSettings,
    sizeLimit: SizeLimit,
    retention: RetentionWarnings,
  ) {
    this.#keyspace = keyspace;
    this.#settings = settings;
    this.#sizeLimit = sizeLimit;
    this.#retention = retention;
  }

  /** The milliseconds until a delay or a lease ends in one of the queues, as of their last reserve. */
  untilDueMs(queues: readonly string[]): number {
    return Math.min(...queues.map((queue) => this.#nextDueAt.get(queue) ?? Infinity)) - performance.now();
  }

  async reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]> {
    const [first] = queues;
    if (first === undefined || limit <= 0) return [];
    let acks = this.#batchers.of(first).take();
    // The other settlements go first, because they may requeue jobs.
    this.#batchers.flush();
    // A worker that watches one queue is about to reserve again, and then takes the acks that arrive meanwhile.
    const release = queues.length === 1 ? this.#batchers.of(first).hold() : undefined;
    const items: ReservedItem[] = [];
    try {
      for (const queue of queues) {
        for (let isFull = true; isFull && items.length < limit; acks = []) {
          const count = Math.min(limit - items.length, MAX_RESERVE_BATCH);
          const found = await this.#sendReserve(queue, count, acks);
          items.push(...found);
          isFull = found.length === count;
        }
      }
    } catch (error) {
      // Jobs that are leased already must reach the caller. The next reserve meets the error again.
      if (items.length === 0) throw translateError(error, 'reserve()');
    } finally {
      release?.();
    }
    return items;
  }

  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const receipts = settlements.map(receiptOf);
    return Promise.all(
      settlements.map((settlement, index) => {
        const batcher = this.#batchers.of((receipts[index] as RedisReceipt).queue);
        const followUps = followUpsOf(settlement);
        if (!followUps.some(this.#sizeLimit.needsCheck)) return batcher.add(settlement);
        return this.#sizeLimit.check(followUps, 'ack()').then<SettleOutcome, SettleOutcome>(
          (error) => (error === null ? batcher.add(settlement) : { status: 'refused', error }),
          (error: unknown) => failedSettlement(translateError(error, 'ack()')),
        );
      }),
    );
  }

  async #sendReserve(
    queue: string,
    limit: number,
    acks: Batch<Settlement, SettleOutcome>,
  ): Promise<ReservedItem[]> {
    const { leaseSeconds } = this.#settings;
    const token = randomText(12, 'base64url');
    const limits = limitsOf(this.#settings.limits, queue);
    const isLimited = limits !== undefined || this.#limited.has(queue) || requestsOf(acks).some(isGrouped);
    const args = [limit, leaseSeconds * 1_000, token];
    if (isLimited) args.push(limits === undefined ? '' : JSON.stringify(limits));
    args.push(...requestsOf(acks).map(tokenOf));
    let reply: unknown[];
    try {
      reply = await this.#keyspace.run(isLimited ? 'reserveLimited' : 'reserve', queue, args);
    } catch (error) {
      this.#settleWithoutReserve(queue, acks, error);
      throw error;
    }
    const end = reply.length - acks.length;
    resolveAll(acks, reply.slice(end).map(outcomeOf));
    const untilDueMs = Number(reply[0]);
    if (Number.isNaN(untilDueMs)) {
      this.#limited.add(queue);
      return this.#sendReserve(queue, limit, []);
    }
    this.#nextDueAt.set(queue, untilDueMs < 0 ? Infinity : performance.now() + untilDueMs);
    const items: ReservedItem[] = [];
    for (let index = 1; index < end; index += 3) {
      const { header, body } = readMember(reply[index + 1] as Buffer, reply[index + 2]);
      const receipt = new RedisReceipt(queue, String(reply[index]));
      items.push({
        queue,
        receipt,
        header,
        body,
        leaseSeconds: leaseSecondsOf(header?.leaseSeconds, leaseSeconds),
        ...(receipt.group !== undefined && { group: receipt.group }),
      });
    }
    return items;
  }

  /** A reserve script that returns an error has acknowledged nothing, and its error may not concern the acks. */
  #settleWithoutReserve(queue: string, acks: Batch<Settlement, SettleOutcome>, error: unknown): void {
    if (error instanceof NoResponse) {
      for (const { resolve } of acks) resolve(failedSettlement(translateError(error, 'ack()')));
    } else {
      this.#batchers.of(queue).putBack(acks);
      this.#batchers.flush();
    }
  }

  async #sendSettlements(queue: string, settlements: readonly Settlement[]): Promise<SettleOutcome[]> {
    const { failedJobs } = this.#settings;
    const retention =
      failedJobs === null ? ['', ''] : [failedJobs.maxAgeSeconds * 1_000, failedJobs.maxCount];
    try {
      // Failed jobs are found through the registry, which lacks a queue that only another program has written to.
      if (settlements.some(({ operation }) => operation === 'fail')) await this.#keyspace.register([queue]);
      const reply: number[] = await (settlements.every(isPlainAck) && !settlements.some(isGrouped)
        ? this.#keyspace.run('ack', queue, settlements.map(tokenOf))
        : this.#keyspace.run('settle', queue, [...retention, ...settlements.flatMap(settleArguments)]));
      this.#retention.deleted(queue, reply[settlements.length] ?? 0);
      return reply.slice(0, settlements.length).map(outcomeOf);
    } catch (error) {
      return settlements.map(({ operation }) => {
        const outcome = failedSettlement(translateError(error, `${operation}()`));
        // A script that stopped midway may have stored a job without ending its delivery. A repeat would store it again.
        return outcome.status === 'unknown' && isReply(error) ? { ...outcome, safeToRepeat: false } : outcome;
      });
    }
  }
}

/** A token ends in "h" if its job holds a unique key or a large body, which the ack must free. */
function isPlainAck(settlement: Settlement): boolean {
  return (
    settlement.operation === 'ack' && settlement.followUps.length === 0 && !tokenOf(settlement).endsWith('h')
  );
}

function isGrouped(settlement: Settlement): boolean {
  return receiptOf(settlement).group !== undefined;
}

function followUpsOf(settlement: Settlement): readonly NewJob[] {
  return settlement.operation === 'ack' ? settlement.followUps : [];
}

function tokenOf(settlement: Settlement): string {
  return receiptOf(settlement).token;
}

function outcomeOf(reply: unknown): SettleOutcome {
  return { status: reply === 1 ? 'applied' : 'stale' };
}

/** Returns the arguments that scripts/settle.lua reads for one settlement. */
function settleArguments(settlement: Settlement): Argument[] {
  const token = tokenOf(settlement);
  switch (settlement.operation) {
    case 'ack':
      return ['ack', token, settlement.followUps.length, ...settlement.followUps.flatMap(argumentsOf)];
    case 'extend':
      return ['extend', token, settlement.seconds * 1_000];
    case 'fail':
      return ['fail', token, JSON.stringify(settlement.failure), randomBytes(16).toString('hex')];
    default: {
      const { attempts, deferrals, graceRounds, rank } = settlement.changes;
      const changes = [attempts, deferrals, graceRounds, rank].map((change) => change ?? '');
      return ['return', token, delayMsOf(settlement.delaySeconds), ...changes, settlement.group ?? ''];
    }
  }
}
