import { createHash } from 'node:crypto';
import {
  CLAIMABLE_FEATURES,
  type Commit,
  type CommitOutcome,
  failedSettlement,
  failedWrite,
  MAX_STORE_WEIGHT,
  type ReserveClaim,
  storeWeightOf,
} from '../../contract/index.js';
import { type Batch, Batchers, rejectAll } from '../../internal/batcher.js';
import type { Argument, Purpose } from './connection.js';
import { type Keyspace, queueKey, type ScriptRunner } from './keyspace.js';
import { argumentsOf, headOf, isOnlyTracked } from './member.js';
import type { Notifications } from './notifications.js';
import { receiptOf } from './receipt.js';
import { runScript, type Script } from './run-script.js';
import { STATE_SCRIPTS } from './scripts.generated.js';
import { isReply, NoResponse, translateError } from './server-errors.js';
import type { SizeLimit } from './size-limit.js';
import { addWrite, fieldOf, notifiedBy } from './state/record-text.js';
import { ACTION, recordKeysOf, shardOf } from './state/shards.js';
import { notSent } from './store-batches.js';

type Changes = Batch<Commit, CommitOutcome>;

/** The server has rejected the keys, so the script has changed nothing. */
const KEYS_REJECTED = /^(ERR )?CROSSSLOT|^NOPERM(?!.*script).* key|undeclared key/;
const UNSUPPORTED: CommitOutcome = { status: 'unsupported' };
const CLAIMABLE = JSON.stringify(CLAIMABLE_FEATURES);

/** Batches commits into one run of scripts/state/commit.lua for each queue. A reserve takes those that ack (ADR 0039). */
export class Commits {
  isSupported: boolean;
  readonly #recordKeys: readonly string[];
  readonly #keyspace: Keyspace;
  readonly #notifications: Notifications;
  readonly #sizeLimit: SizeLimit;
  readonly #withReserve = new Map<Script, Script>();
  readonly others = this.#batchers();
  /** It is created on first use, so that the reserves of plain jobs skip it. */
  acks: Batchers<Commit, CommitOutcome> | undefined;

  constructor(keyspace: Keyspace, notifications: Notifications, sizeLimit: SizeLimit, isCluster: boolean) {
    this.isSupported = !isCluster;
    this.#recordKeys = recordKeysOf(keyspace.prefix);
    this.#keyspace = keyspace;
    this.#notifications = notifications;
    this.#sizeLimit = sizeLimit;
  }

  commit(change: Commit): Promise<CommitOutcome> {
    const { store = [], settle } = change;
    const queue = queueOf(change);
    if (!this.isSupported || store.some((job) => job.queue !== queue)) return Promise.resolve(UNSUPPORTED);
    const batcher = (settle === undefined ? this.others : (this.acks ??= this.#batchers())).of(queue);
    if (store.length === 0 || (this.#keyspace.isRegistered(queue) && !store.some(this.#sizeLimit.needsCheck)))
      return batcher.add(change);
    return this.#keyspace
      .register([queue])
      .then(() => this.#sizeLimit.check(store, 'push()'))
      .then<CommitOutcome, CommitOutcome>(
        (error) => (error === null ? batcher.add(change) : { status: 'refused', error }),
        notSent,
      );
  }

  /** Takes the waiting acks of the queues. Returns what runs a reserve script with them and the claim, if there is either. */
  withReserve(queues: readonly string[], claim: ReserveClaim | undefined): ScriptRunner | undefined {
    let acks: Changes = [];
    for (const queue of queues) {
      if (this.acks === undefined) break;
      acks = acks.concat(this.acks.of(queue).take());
      this.acks.of(queue).flush();
    }
    if (acks.length === 0 && (claim === undefined || !this.isSupported)) return undefined;
    return async (connection, script, keys, args, purpose) => {
      const rest = claimArguments(claim).concat(args);
      const reply = await this.#run(this.#combined(script), keys, acks, '', rest, purpose);
      // Alone, the reserve either works or reports its own error.
      return reply ?? runScript(connection, script, keys, args, purpose);
    };
  }

  #batchers(): Batchers<Commit, CommitOutcome> {
    return new Batchers((queue) => ({
      maxSize: MAX_STORE_WEIGHT,
      sizeOf: ({ writes, store = [] }) => Math.max(1, writes.length, storeWeightOf(store)),
      canBeTaken: ({ settle }) => settle !== undefined,
      send: async (changes, batch) => {
        const { local, remote, channel } = this.#notifications;
        const isSoon = changes.some(({ store }) => store?.some((job) => this.#notifications.isDueSoon(job)));
        const notification = isSoon && remote.admit([queue]).has(queue) ? `${channel} ${queue}` : '';
        const keys = queue === '' ? [] : [queueKey(this.#keyspace.prefix, queue, 'pending')];
        await this.#run(STATE_SCRIPTS.commit, keys, batch, notification);
        if (isSoon) local.notify(queue);
        if (isSoon && notification === '') remote.notify(queue);
      },
    }));
  }

  #combined(reserve: Script): Script {
    if (!this.#withReserve.has(reserve)) {
      const source = `local function reserve(KEYS, ARGV)\n${reserve.source}\nend\n${STATE_SCRIPTS.commit.source}`;
      this.#withReserve.set(reserve, { source, sha: createHash('sha1').update(source).digest('hex') });
    }
    return this.#withReserve.get(reserve) as Script;
  }

  /** Gives each commit its outcome, and returns the result of the reserve. Without a response, it then rejects. */
  async #run(
    script: Script,
    keys: readonly string[],
    batch: Changes,
    notification: string,
    rest: readonly Argument[] = [],
    purpose: Purpose = 'call',
  ): Promise<unknown> {
    const { connection, prefix } = this.#keyspace;
    try {
      const args: Argument[] = [batch.length, notification];
      let last: string | undefined;
      for (const { request } of batch) {
        const queue = queueOf(request);
        addCommit(args, queue === last ? '' : queueKey(prefix, (last = queue), ''), request);
      }
      if (batch[0]?.request.settle !== undefined) purpose = 'settlement';
      const allKeys = this.#recordKeys.concat(keys);
      const reply = await runScript<unknown[]>(connection, script, allKeys, args.concat(rest), purpose);
      batch.forEach(({ request, resolve }, index) => {
        if (reply[index + 1] === 2) this.#notifications.notify(queueOf(request));
        resolve(outcomeOf(request, reply[index + 1], Number(reply[0])));
      });
      return reply[batch.length + 1];
    } catch (error) {
      const areKeysRejected = isReply(error) && KEYS_REJECTED.test(error.message);
      this.isSupported &&= !areKeysRejected;
      if (!isReply(error) && !(error instanceof NoResponse)) rejectAll(batch, error);
      for (const { request, resolve } of batch)
        resolve(areKeysRejected ? UNSUPPORTED : failed(request, error));
      if (isReply(error)) return undefined;
      throw error;
    }
  }
}

/** It is empty for a commit of records alone. */
function queueOf({ settle, remove, store }: Commit): string {
  return (settle === undefined ? (remove ?? store?.[0]) : receiptOf({ receipt: settle }))?.queue ?? '';
}

function addCommit(args: Argument[], base: string, change: Commit): void {
  const { writes, checks = [], remove, store = [], settle } = change;
  const isPush = remove === undefined && store.every(isOnlyTracked);
  args.push(base, notifiedBy(writes));
  if (settle === undefined) args.push(isPush ? 'push' : 'store', remove?.id ?? '');
  else args.push('ack', receiptOf({ receipt: settle }).token);
  args.push(writes.length + checks.length, store.length);
  for (const write of writes) {
    args.push(shardOf(write.name) + 1);
    addWrite(args, write);
  }
  for (const { kind, name, ifVersion } of checks)
    args.push(shardOf(name) + 1, fieldOf(kind, name), ifVersion ?? '', '=', '', '');
  for (const job of store) {
    if (isPush) args.push(job.id, `${headOf(job.header)}|${job.id}`, job.body);
    else args.push(...argumentsOf(job));
  }
}

function claimArguments(claim: ReserveClaim | undefined): Argument[] {
  if (claim === undefined) return ['', '', '', ''];
  const { run, startedAt, claimMs, worker, appVersion } = claim;
  const fields = JSON.stringify({ run, startedAt, claimMs, worker, appVersion }).slice(1, -1);
  return [claimMs, run, fields, CLAIMABLE];
}

function outcomeOf(change: Commit, reply: unknown, now: number): CommitOutcome {
  if (Array.isArray(reply)) return { status: 'conflict', duplicates: reply.map(String) };
  if (typeof reply !== 'number') return failed(change, reply);
  if (reply > 0) return { status: 'applied', now };
  return reply === 0 ? { status: 'conflict' } : UNSUPPORTED;
}

function failed({ settle, store }: Commit, error: unknown): CommitOutcome {
  if (settle !== undefined) return failedSettlement(translateError(error, 'ack()'));
  return failedWrite(translateError(error, store?.length ? 'push()' : ACTION));
}
