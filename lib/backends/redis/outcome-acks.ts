import {
  type AckSettlement,
  failedSettlement,
  type NewOutcome,
  type SettleOutcome,
} from '../../contract/index.js';
import { type Batch, Batchers } from '../../internal/batcher.js';
import type { Argument, Purpose } from './connection.js';
import { type Keyspace, queueKey, resultsChannel, type ScriptRunner } from './keyspace.js';
import { tokenOf } from './receipt.js';
import { runScript, type Script, withFunction } from './run-script.js';
import { SCRIPTS } from './scripts.generated.js';
import { isReply, translateError } from './server-errors.js';

type Acks = { readonly queue: string; readonly batch: Batch<AckSettlement, SettleOutcome> };

/** A script that follows the acks, with its keys and arguments. */
type Following = readonly [script: Script, keys: readonly string[], args: readonly Argument[]];

/** One reserve. `hasLeaseClaim` says whether its last script has stored the claim. */
export interface ReserveWithOutcomes {
  readonly run: ScriptRunner;
  hasLeaseClaim: boolean;
}

const APPLIED = { status: 'applied' } as const;
const STALE = { status: 'stale' } as const;

/** Batches the acks of lazy jobs into scripts/keep-outcomes.lua. A reserve takes them (ADR 0094). */
export class OutcomeAcks {
  /** It is created on first use, so that the reserves of plain jobs skip it. */
  batchers: Batchers<AckSettlement, SettleOutcome> | undefined;
  readonly #keyspace: Keyspace;
  readonly #channel: string;
  readonly #combined = new Map<Script, Script>();
  readonly #keys = new Map<string, readonly string[]>();

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
    this.#channel = resultsChannel(keyspace.prefix);
  }

  add(queue: string, ack: AckSettlement): Promise<SettleOutcome> {
    this.batchers ??= new Batchers((name) => ({
      maxCount: 500,
      maxSize: 2_000_000,
      sizeOf: ({ outcome }) => outcome?.value.length ?? 0,
      canBeTaken: () => true,
      send: async (_, batch) => void (await this.#send([{ queue: name, batch }], '', 'settlement')),
    }));
    return this.batchers.of(queue).add(ack);
  }

  /**
   * Takes the waiting acks of the queues, and returns what runs a reserve script after them. It is undefined if there is neither an
   * ack nor a claim. `claimOf` is asked for each script, because the first may show that the server cannot mark a job.
   */
  withReserve(queues: readonly string[], claimOf: () => string | undefined): ReserveWithOutcomes | undefined {
    const waiting: Acks[] = [];
    for (const queue of this.batchers ? queues : []) {
      const batch = this.batchers?.of(queue).take() ?? [];
      this.batchers?.of(queue).flush();
      if (batch.length > 0) waiting.push({ queue, batch });
    }
    if (waiting.length === 0 && claimOf() === undefined) return undefined;
    const run: ScriptRunner = async (connection, script, keys, args, purpose) => {
      const [acks, claim] = [waiting.splice(0), claimOf()];
      const reply = await this.#send(acks, claim ?? '', acks.length > 0 ? 'settlement' : purpose, [
        script,
        keys,
        args,
      ]);
      if (isReply(reply)) throw reply;
      reserve.hasLeaseClaim = claim !== undefined && reply !== undefined;
      // Alone, the reserve either works or reports its own error.
      return reply ?? runScript(connection, script, keys, args, purpose);
    };
    const reserve = { run, hasLeaseClaim: false };
    return reserve;
  }

  /** Gives each ack its outcome, and returns the result of the following script. */
  async #send(
    acks: readonly Acks[],
    claim: string,
    purpose?: Purpose,
    following?: Following,
  ): Promise<unknown> {
    const [inner, keys, args] = [following?.[0], [...(following?.[1] ?? [])], [...(following?.[2] ?? [])]];
    const { length } = args;
    for (const { queue, batch } of acks) {
      keys.push(...this.#keysOf(queue));
      args.push(batch.length);
      for (const { request } of batch) {
        const { id, finishedAt, keptMs, value } = request.outcome as NewOutcome;
        args.push(tokenOf(request), id, finishedAt, keptMs, value);
      }
    }
    args.push(claim, this.#channel, acks.length, length);
    try {
      const script = inner === undefined ? SCRIPTS.keepOutcomes : this.#scriptBefore(inner);
      const [stale, reply] = await runScript<[number[], unknown]>(
        this.#keyspace.connection,
        script,
        keys,
        args,
        purpose,
      );
      let at = 0;
      for (const { batch } of acks)
        for (const { resolve } of batch) resolve(stale.includes((at += 1)) ? STALE : APPLIED);
      return reply;
    } catch (error) {
      const outcome = failedSettlement(translateError(error, 'ack()'));
      for (const { batch } of acks) for (const { resolve } of batch) resolve(outcome);
      throw error;
    }
  }

  #scriptBefore(inner: Script): Script {
    return this.#combined.getOrInsertComputed(inner, () =>
      withFunction(SCRIPTS.keepOutcomes, 'following', inner),
    );
  }

  #keysOf(queue: string): readonly string[] {
    const { prefix } = this.#keyspace;
    return this.#keys.getOrInsertComputed(queue, () =>
      SCRIPTS.keepOutcomes.keys.map((key) => queueKey(prefix, queue, key)),
    );
  }
}
