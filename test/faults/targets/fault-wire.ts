import {
  type RequestReader,
  type AnswerReader,
  type RequestPurpose,
  TcpProxy,
} from '../../support/network/tcp-proxy.js';
import type { FaultProxy, Role } from '../target.js';

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** How to parse the traffic between a client and its server. */
export interface Protocol {
  readonly requests: () => RequestReader;
  readonly answers?: () => AnswerReader;
  /** Whether the server responds to a settlement. If not, the proxy drops the settlement itself. */
  readonly confirmsSettlements: boolean;
}

/** The write requests of each role. */
const PURPOSES: Readonly<Record<Role, RequestPurpose>> = { pusher: 'push', workers: 'settlement' };
const SLOW_BYTES_PER_SECOND = 100_000;
const SLOW_PIECE_BYTES = 512;

/** The proxies of one role, one per server node. */
export class FaultWire implements FaultProxy {
  private constructor(
    private readonly proxies: readonly TcpProxy[],
    private readonly role: Role,
    private readonly protocol: Protocol,
  ) {}

  static async open(nodes: readonly Address[], role: Role, protocol: Protocol): Promise<FaultWire> {
    const { requests: reader, answers } = protocol;
    const proxies = await Promise.all(
      nodes.map((node) => TcpProxy.open({ ...node, reader, ...(answers === undefined ? {} : { answers }) })),
    );
    return new FaultWire(proxies, role, protocol);
  }

  /** The proxy address for each node. */
  get addresses(): readonly Address[] {
    return this.proxies.map(({ port }) => ({ host: '127.0.0.1', port }));
  }

  cut(): void {
    for (const proxy of this.proxies) proxy.cut();
  }

  stall(): void {
    for (const proxy of this.proxies) proxy.stall();
  }

  halfOpen(): void {
    for (const proxy of this.proxies) proxy.halfOpen('close');
  }

  slow({ delayMs }: { readonly delayMs: number }): void {
    const pace = { delayMs, bytesPerSecond: SLOW_BYTES_PER_SECOND, pieceBytes: SLOW_PIECE_BYTES };
    for (const proxy of this.proxies) proxy.slow(pace);
  }

  async dropReply(): Promise<void> {
    const purpose = PURPOSES[this.role];
    const part = purpose === 'settlement' && !this.protocol.confirmsSettlements ? 'request' : 'answer';
    await Promise.race(this.proxies.map((proxy) => proxy.lose(part, { purpose })));
    for (const proxy of this.proxies) proxy.disarm();
  }

  heal(): void {
    for (const proxy of this.proxies) proxy.heal();
  }

  async close(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.close()));
  }
}
