import {
  CARRIED,
  type CarriedWrite,
  type Carrying,
  CLAIMED,
  type ReserveClaim,
  type Settlement,
  type SettleOutcome,
} from '../../contract/index.js';
import type { Cargo } from './state/carrier.js';

/** Identifies a delivery by its unique token, which is in `leased` and `running` for as long as the delivery lasts. */
export class RedisReceipt implements Carrying {
  /** The token of a grouped job begins with its group and a tab. */
  readonly group: string | undefined;
  [CARRIED]: CarriedWrite | undefined = undefined;
  [CLAIMED]: ReserveClaim | undefined = undefined;

  constructor(
    readonly queue: string,
    readonly token: string,
  ) {
    const tab = token.indexOf('\t');
    this.group = tab === -1 ? undefined : token.slice(0, tab);
  }

  /** Empty unless the token contains the job's id. */
  get trackedId(): string {
    return this.token.startsWith('\f') ? this.token.slice(1, this.token.indexOf('\f', 1)) : '';
  }

  /** On the server's clock. The token ends with it, in microseconds. */
  get reservedAt(): number {
    return Number.parseInt(this.token.slice(this.token.lastIndexOf('.') + 1), 10) / 1_000;
  }
}

export function receiptOf({ receipt }: Settlement): RedisReceipt {
  if (receipt instanceof RedisReceipt) return receipt;
  throw new TypeError(
    'settle(): the receipt is not from the redis backend. Pass the one that reserve() returned.',
  );
}

export function isGrouped(settlement: Settlement): boolean {
  return receiptOf(settlement).group !== undefined;
}

/** The token contains the job's id, for scripts/parts/tracked-acks.lua. */
export function isTracked(settlement: Settlement): boolean {
  return tokenOf(settlement).startsWith('\f');
}

export function tokenOf(settlement: Settlement): string {
  return receiptOf(settlement).token;
}

/** Reads what a script returns for one settlement. */
export function outcomeOf(reply: unknown): SettleOutcome {
  return { status: reply === 1 ? 'applied' : 'stale' };
}

/** Returns undefined if there is nothing to carry. */
export function cargoOf(settlements: readonly Settlement[], claim?: ReserveClaim): Cargo | undefined {
  const writes: Cargo['writes'][number][] = [];
  for (const settlement of settlements) {
    const { [CARRIED]: carried, token } = receiptOf(settlement);
    if (carried?.appliedAt === null && settlement.operation === 'ack') writes.push({ carried, token });
  }
  return writes.length > 0 || claim !== undefined ? { writes, claim, claimed: undefined } : undefined;
}
