import { randomBytes } from 'node:crypto';
import {
  delayMsOf,
  failedSettlement,
  followUpsOf,
  retentionOf,
  type RetentionWarnings,
  type Settlement,
  type SettleOutcome,
} from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import type { Argument } from './connection.js';
import type { Keyspace } from './keyspace.js';
import { argumentsOf } from './member.js';
import { OutcomeAcks } from './outcome-acks.js';
import { isGrouped, isTracked, outcomeOf, receiptOf, type RedisReceipt, tokenOf } from './receipt.js';
import type { RedisSettings } from './redis.options.js';
import { isReply, translateError } from './server-errors.js';
import type { SizeLimit } from './size-limit.js';

/** The most settlements in one script. The server does nothing else while it runs. */
const MAX_SETTLE_BATCH = 500;

/** Batches settlements into one script for each queue. */
export class SettleBatches {
  readonly #keyspace: Keyspace;
  readonly #settings: RedisSettings;
  readonly #sizeLimit: SizeLimit;
  readonly #retention: RetentionWarnings;
  readonly outcomeAcks: OutcomeAcks;
  /** A reserve takes the plain acks from these (ADR 0022). */
  readonly batchers = new Batchers<Settlement, SettleOutcome>((queue) => ({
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
    this.outcomeAcks = new OutcomeAcks(keyspace);
  }

  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    const receipts = settlements.map(receiptOf);
    return Promise.all(
      settlements.map((settlement, index) => {
        const { queue } = receipts[index] as RedisReceipt;
        const followUps = followUpsOf(settlement);
        if (!followUps.some(this.#sizeLimit.needsCheck)) return this.#add(queue, settlement);
        return this.#sizeLimit.check(followUps, 'ack()').then<SettleOutcome, SettleOutcome>(
          (error) => (error === null ? this.#add(queue, settlement) : { status: 'refused', error }),
          (error: unknown) => failedSettlement(translateError(error, 'ack()')),
        );
      }),
    );
  }

  /** The short path for the way most jobs end: an ack that stores nothing. */
  ackAlone(ack: Settlement): Promise<readonly SettleOutcome[]> {
    return this.#add(receiptOf(ack).queue, ack).then((outcome) => [outcome]);
  }

  #add(queue: string, settlement: Settlement): Promise<SettleOutcome> {
    const hasOutcome = settlement.operation === 'ack' && settlement.outcome !== undefined;
    return hasOutcome ? this.outcomeAcks.add(queue, settlement) : this.batchers.of(queue).add(settlement);
  }

  async #sendSettlements(queue: string, settlements: readonly Settlement[]): Promise<SettleOutcome[]> {
    const failedJobs = retentionOf(this.#settings.failedJobs, queue);
    const retention =
      failedJobs === null ? ['', ''] : [failedJobs.maxAgeSeconds * 1_000, failedJobs.maxCount];
    try {
      // Failed jobs are found through the registry, which lacks a queue that only another program has written to.
      if (settlements.some(({ operation }) => operation === 'fail')) await this.#keyspace.register([queue]);
      const reply: number[] = await (settlements.every(isPlainAck) && !settlements.some(needsMoreKeys)
        ? this.#keyspace.run('ack', queue, settlements.map(tokenOf), 'settlement')
        : this.#keyspace.run(
            'settle',
            queue,
            [...retention, ...settlements.flatMap(settleArguments)],
            'settlement',
          ));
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

/** scripts/ack.lua has only the keys of a plain delivery. */
function needsMoreKeys(settlement: Settlement): boolean {
  return isGrouped(settlement) || isTracked(settlement);
}

/** A token ends in "h" if its job holds something that the ack must free, such as a unique key or a large body. */
function isPlainAck(settlement: Settlement): boolean {
  return (
    settlement.operation === 'ack' && settlement.followUps.length === 0 && !tokenOf(settlement).endsWith('h')
  );
}

/** Returns the arguments that scripts/settle.lua reads for one settlement. */
function settleArguments(settlement: Settlement): Argument[] {
  const token = tokenOf(settlement);
  switch (settlement.operation) {
    case 'ack':
      return ['ack', token, settlement.followUps.length, ...settlement.followUps.flatMap(argumentsOf)];
    case 'extend':
      return settlement.claim === undefined
        ? ['extend', token, settlement.seconds * 1_000]
        : ['claim', token, settlement.seconds * 1_000, settlement.claim];
    case 'fail':
      return [
        'fail',
        token,
        JSON.stringify({ ...settlement.failure, run: settlement.run }),
        randomBytes(16).toString('hex'),
        settlement.holdGroupSeconds === undefined ? '' : delayMsOf(settlement.holdGroupSeconds),
      ];
    default: {
      const { attempts, deferrals, graceRounds, rank } = settlement.changes;
      const changes = [attempts, deferrals, graceRounds, rank].map((change) => change ?? '');
      return [
        settlement.losesPlace ? 'append' : 'return',
        token,
        delayMsOf(settlement.delaySeconds),
        ...changes,
        settlement.group ?? '',
      ];
    }
  }
}
