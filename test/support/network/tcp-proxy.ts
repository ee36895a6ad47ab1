import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { type Pace, ThrottledStream } from './throttled-stream.js';

/** Whether a request stores jobs or settles a delivery. */
export type RequestPurpose = 'push' | 'settlement';

/** Classifies a chunk that a client sends, so that `lose()` can choose what to drop. */
export interface RequestKind {
  /** It is a write. */
  readonly writes: boolean;
  /** Its response confirms a committed write. */
  readonly commits: boolean;
  /** The purpose of the write, or null if the reader cannot tell. */
  readonly purpose?: RequestPurpose | null;
}

/** Reads the requests of one connection, chunk by chunk. */
export type RequestReader = (chunk: Buffer) => RequestKind;

/** Whether a chunk from the server is the response to a write. */
export type AnswerReader = (chunk: Buffer) => boolean;

/** The two ends of one connection, for a relay to write to. */
export interface Wire {
  readonly client: Socket;
  readonly server: Socket;
  /** Cuts this connection. */
  cut(): void;
}

/** Receives the chunks of one connection and decides what to forward. */
export interface Relay {
  fromClient(chunk: Buffer): void;
  fromServer(chunk: Buffer): void;
}

export interface TcpProxyOptions {
  readonly host: string;
  readonly port: number;
  /** Makes a reader for each connection; needed by `lose()`. */
  readonly reader?: () => RequestReader;
  /** Creates a response reader for each connection. Without one, the chunk after a request counts as its response. */
  readonly answers?: () => AnswerReader;
  /** Makes a relay for each connection, which then passes on everything itself; `lose()` and `slow()` have no effect. */
  readonly relay?: (wire: Wire) => Relay;
}

export interface LossOptions {
  /** Matches only requests with this purpose. */
  readonly purpose?: RequestPurpose;
  /** Keeps the connection open. It then carries requests but no responses, until one side closes it. */
  readonly silently?: boolean;
}

interface Loss extends LossOptions {
  readonly part: 'request' | 'answer';
  readonly happened: () => void;
}

interface Link {
  readonly client: Socket;
  readonly server: Socket;
  readonly toClient: ThrottledStream;
  readonly toServer: ThrottledStream;
  /** Drops the next response, unless another connection has already had this loss. */
  loss: Loss | null;
  /** Nothing from the server is passed on. */
  isMute: boolean;
  /** Nothing is forwarded, and neither side notices when the other closes. */
  isHalfOpen: boolean;
}

const IGNORED: RequestReader = () => ({ writes: false, commits: false });

/** A TCP proxy that injects network faults. It listens on a free local port. */
export class TcpProxy {
  readonly #links = new Set<Link>();
  readonly #listener: Server;
  #loss: Loss | null = null;
  #pace: Pace | null = null;
  #stalled = false;
  #down = false;
  #mute = false;

  private constructor(private readonly options: TcpProxyOptions) {
    this.#listener = createServer((client) => this.#accept(client));
  }

  static async open(options: TcpProxyOptions): Promise<TcpProxy> {
    const proxy = new TcpProxy(options);
    proxy.#listener.listen(0, '127.0.0.1');
    await once(proxy.#listener, 'listening');
    return proxy;
  }

  get port(): number {
    return (this.#listener.address() as AddressInfo).port;
  }

  /** The number of working connections. */
  get connections(): number {
    return [...this.#links].filter(({ isHalfOpen }) => !isHalfOpen).length;
  }

  /** Closes every connection at once. New connections are accepted. */
  cut(): void {
    for (const link of this.#links) this.#end(link);
  }

  /** Closes every connection and rejects new ones until `up()`. */
  down(): void {
    this.#down = true;
    this.cut();
  }

  up(): void {
    this.#down = false;
  }

  /** Silently buffers traffic in both directions until `resume()`. */
  stall(): void {
    this.#stalled = true;
    for (const { client, server } of this.#links) for (const end of [client, server]) end.pause();
  }

  resume(): void {
    this.#stalled = false;
    for (const { client, server } of this.#links) for (const end of [client, server]) end.resume();
  }

  /**
   * Silently stops forwarding on existing connections. New ones work. The server's side either closes at once, as after
   * a restart, or stays open until `heal()`.
   */
  halfOpen(serverEnds: 'close' | 'stay'): void {
    for (const link of this.#links) {
      link.isHalfOpen = true;
      for (const way of [link.toClient, link.toServer]) way.drop();
      if (serverEnds === 'close') link.server.destroy();
    }
  }

  /** Throttles all traffic until `heal()`. */
  slow(pace: Pace): void {
    this.#pace = pace;
  }

  /** Forwards requests but drops responses until `heal()`. */
  dropAnswers(): void {
    this.#mute = true;
    for (const link of this.#links) link.isMute = true;
  }

  /** Ends every fault, and closes connections that have lost bytes. */
  heal(): void {
    this.#loss = null;
    this.#mute = false;
    this.#pace = null;
    this.up();
    this.resume();
    for (const link of this.#links) {
      if (link.isMute || link.isHalfOpen) this.#end(link);
      else for (const way of [link.toClient, link.toServer]) way.hurry();
    }
  }

  /** Drops the next write request or its response, and closes that connection. Resolves when that has happened. */
  lose(part: 'request' | 'answer', options: LossOptions = {}): Promise<void> {
    return new Promise((happened) => (this.#loss = { part, happened, ...options }));
  }

  /** Cancels a pending `lose()`. */
  disarm(): void {
    this.#loss = null;
  }

  async close(): Promise<void> {
    this.#listener.close();
    this.cut();
    await once(this.#listener, 'close');
  }

  #accept(client: Socket): void {
    if (this.#down) return void client.destroy();
    const { host, port } = this.options;
    const server = connect({ host, port, noDelay: true });
    const link: Link = {
      client,
      server,
      toClient: new ThrottledStream(client),
      toServer: new ThrottledStream(server),
      loss: null,
      isMute: this.#mute,
      isHalfOpen: false,
    };
    const relay = this.options.relay?.({ client, server, cut: () => this.#end(link) }) ?? this.#losing(link);
    this.#links.add(link);
    client.setNoDelay(true);
    client.on('data', (chunk) => link.isHalfOpen || relay.fromClient(chunk));
    server.on('data', (chunk) => link.isHalfOpen || link.isMute || relay.fromServer(chunk));
    for (const end of [client, server]) {
      if (this.#stalled) end.pause();
      end.on('error', () => this.#ended(link));
      end.on('close', () => this.#ended(link));
    }
  }

  /** Forwards everything except what `lose()` asked to drop. */
  #losing(link: Link): Relay {
    const read = (this.options.reader ?? (() => IGNORED))();
    const answers = this.options.answers?.() ?? (() => true);
    return {
      fromClient: (chunk) => {
        if (!this.#losesRequest(link, read(chunk))) link.toServer.carry(chunk, this.#pace);
      },
      fromServer: (chunk) => {
        const isAnswer = answers(chunk);
        const isLost = isAnswer && link.loss !== null && link.loss === this.#loss;
        if (isAnswer) link.loss = null;
        if (isLost) this.#lost(link);
        else link.toClient.carry(chunk, this.#pace);
      },
    };
  }

  #losesRequest(link: Link, { writes, commits, purpose = null }: RequestKind): boolean {
    const loss = this.#loss;
    if (loss === null || (loss.purpose !== undefined && loss.purpose !== purpose)) return false;
    if (loss.part === 'answer' && commits) link.loss = loss;
    if (loss.part !== 'request' || !writes) return false;
    this.#lost(link);
    return true;
  }

  #lost(link: Link): void {
    if (this.#loss?.silently === true) link.isMute = true;
    else this.#end(link);
    this.#loss?.happened();
    this.#loss = null;
  }

  /** Neither side of a half-open connection notices when the other closes. */
  #ended(link: Link): void {
    if (link.isHalfOpen && !(link.client.destroyed && link.server.destroyed)) return;
    this.#end(link);
  }

  #end(link: Link): void {
    this.#links.delete(link);
    for (const way of [link.toClient, link.toServer]) way.drop();
    link.client.destroy();
    link.server.destroy();
  }
}
