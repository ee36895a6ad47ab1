import type { Settlement, SettleOutcome } from '../../contract/index.js';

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

  /** On the server's clock. The token ends with it, in microseconds. */
  get reservedAt(): number {
    return Number.parseInt(this.token.slice(this.token.lastIndexOf('.') + 1), 10) / 1_000;
  }
}

export function receiptOf({ receipt }: Pick<Settlement, 'receipt'>): RedisReceipt {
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
