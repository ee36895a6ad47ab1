import { createHash } from 'node:crypto';
import {
  carriedStores,
  type CarriedWrite,
  type ReserveClaim,
  type StateOutcome,
} from '../../../contract/index.js';
import type { Argument, RedisConnection } from '../connection.js';
import { runScript, type Script } from '../run-script.js';
import { STATE_SCRIPTS } from '../scripts.generated.js';
import { isReply } from '../server-errors.js';
import type { RedisStateStore } from './redis-state-store.js';

/** What the request of a queue's script also does in the state store. */
export interface Cargo {
  /** `token` is that of the ack which depends on the write. Without it, the whole script depends on the write. */
  readonly writes: readonly { readonly carried: CarriedWrite; readonly token?: string }[];
  readonly claim: ReserveClaim | undefined;
  /** It is set to the ids of the claimed jobs. */
  claimed: Set<string> | undefined;
}

/** A write on which the whole script depends has failed with `cause`, so the script has not run. */
export class NotWritten extends Error {}

type CarryReply<Reply> = [written: unknown[], result?: Reply, claimedAt?: number, claimed?: Buffer];

/** The server has rejected the keys, so the script has not run. */
const KEYS_REJECTED = /^(ERR )?CROSSSLOT|^NOPERM(?!.*script).* key/;
/** No delivery has this token, so its ack is stale. */
const NO_TOKEN = '-';

const combined = new Map<Script, Script>();

function carrying(script: Script): Script {
  let found = combined.get(script);
  if (found !== undefined) return found;
  const define = (name: string, { source }: Script): string =>
    `local function ${name}(KEYS, ARGV)\n${source}\nend\n`;
  const source = define('write', STATE_SCRIPTS.write) + define('run', script) + STATE_SCRIPTS.carry.source;
  combined.set(script, (found = { source, sha: createHash('sha1').update(source).digest('hex') }));
  return found;
}

/** Runs a queue's script and its cargo in one request, with scripts/state/carry.lua. If that fails, the writes go first. */
export class Carrier {
  readonly #connection: RedisConnection;
  readonly #store: RedisStateStore;

  constructor(connection: RedisConnection, store: RedisStateStore) {
    this.#connection = connection;
    this.#store = store;
  }

  async run<Reply>(
    script: Script,
    keys: readonly string[],
    args: readonly Argument[],
    isSettlement: boolean,
    cargo: Cargo,
  ): Promise<Reply> {
    const { claim } = cargo;
    const writes = cargo.writes.map(({ carried }) => carried.write);
    const call = this.#store.writeCall(writes);
    const allKeys = call.keys.concat(claim ? this.#store.recordKeys : [], keys);
    const head: Argument[] = [call.keys.length, call.args.length, claim ? claimText(claim) : ''];
    let reply: CarryReply<Reply> = [[]];
    try {
      reply = await runScript(
        this.#connection,
        carrying(script),
        allKeys,
        head.concat(call.args, args),
        isSettlement,
      );
    } catch (error) {
      if (!isReply(error) || !KEYS_REJECTED.test(error.message)) throw error;
      carriedStores.delete(this.#store);
    }
    const [written, result, claimedAt, claimed] = reply;
    if (result === undefined) {
      const failed = failedTokens(
        cargo,
        written.length > 0 ? call.outcomesOf(written) : await this.#store.write(writes),
      );
      const others = args.map((each) => (failed.has(each) ? NO_TOKEN : each));
      return runScript(this.#connection, script, keys, others, isSettlement);
    }
    for (const { carried } of cargo.writes) carried.appliedAt = Number(written[0]);
    if (claim !== undefined && claimedAt !== undefined) {
      claim.appliedAt = claimedAt;
      cargo.claimed = new Set(String(claimed).split('job\t').slice(1));
    }
    return result;
  }
}

function claimText({ fields }: ReserveClaim): string {
  return `${fields.claimMs} ${fields.run} ${JSON.stringify(fields).slice(1, -1)}`;
}

/** Notes which writes were applied, and returns the tokens that must not be acked. */
function failedTokens({ writes }: Cargo, outcomes: readonly StateOutcome[]): ReadonlySet<Argument> {
  const failed = new Set<Argument>();
  let cause: Error | undefined;
  for (const [index, { carried, token }] of writes.entries()) {
    const outcome = outcomes[index] as StateOutcome;
    // An earlier request has applied it, and its reply was lost.
    const isRepeat = outcome.status === 'conflict' && outcome.current?.version === carried.write.put?.version;
    if (outcome.status === 'applied' || isRepeat) carried.appliedAt = outcome.now;
    else if (token !== undefined) failed.add(token);
    else if ('error' in outcome) cause = outcome.error;
  }
  if (cause !== undefined) throw new NotWritten(cause.message, { cause });
  return failed;
}
