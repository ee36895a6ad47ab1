import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type BackendFactory,
  type Capabilities,
  ConnectionFailed,
  type FeatureOptions,
  type QueueBackend,
  type ReservedItem,
  type WaitOptions,
} from '@kinetis/nestjs-queue';
import { type RemoteResponse, type RemoteCalls, readFrames, writeFrame } from '../remote/protocol.js';

/** The poll interval. The serving process sends no new-job notifications. */
const PAUSE_MS = 20;

/** A remote backend supports pushing and working, but no admin operations, groups, keys or state. */
const WITHOUT_ADMINISTRATION = {
  clear: false,
  failedJobs: 'elsewhere',
  browse: false,
  pause: false,
  listQueues: false,
  groups: false,
  unique: false,
  stateStore: false,
} satisfies Partial<Capabilities>;

/** A client for a backend that another process serves at `path`. */
export function remote({ path }: { readonly path: string }, features: FeatureOptions): BackendFactory {
  return async () => {
    const wire = new RemoteWire(connect(path));
    const { capabilities, leaseSeconds } = await wire.call('about');
    return new RemoteBackend(
      wire,
      { ...capabilities, ...WITHOUT_ADMINISTRATION },
      leaseSeconds ?? null,
      features,
    );
  };
}

class RemoteBackend implements QueueBackend {
  readonly driver = 'remote';

  constructor(
    private readonly wire: RemoteWire,
    readonly capabilities: Capabilities,
    readonly leaseSeconds: number | null,
    readonly featureOptions: FeatureOptions,
  ) {}

  async connect(): Promise<void> {
    await this.wire.call('about');
  }

  store(jobs: Parameters<QueueBackend['store']>[0]): ReturnType<QueueBackend['store']> {
    return this.wire.call('store', jobs);
  }

  reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]> {
    return this.wire.call('reserve', queues, limit);
  }

  async waitForWork(_queues: readonly string[], { timeoutMs, signal }: WaitOptions): Promise<[]> {
    await sleep(Math.min(timeoutMs, PAUSE_MS), null, { signal }).catch(() => undefined);
    return [];
  }

  settle(settlements: Parameters<QueueBackend['settle']>[0]): ReturnType<QueueBackend['settle']> {
    return this.wire.call('settle', settlements);
  }

  count(queue: string): ReturnType<QueueBackend['count']> {
    return this.wire.call('count', queue);
  }

  async close(): Promise<void> {
    await this.wire.close();
  }
}

interface Asked {
  readonly resolve: (answer: never) => void;
  readonly reject: (error: Error) => void;
}

class RemoteWire {
  readonly #asked = new Map<number, Asked>();
  #last = 0;

  constructor(private readonly socket: Socket) {
    readFrames(socket, (frame) => {
      const { number, answer } = frame as RemoteResponse;
      this.#asked.get(number)?.resolve(answer as never);
      this.#asked.delete(number);
    });
    socket.on('error', () => undefined);
    socket.on('close', () => {
      const error = new ConnectionFailed('The server of this backend is gone.');
      for (const { reject } of this.#asked.values()) reject(error);
    });
  }

  call<Method extends keyof RemoteCalls>(
    method: Method,
    ...args: Parameters<RemoteCalls[Method]>
  ): Promise<Awaited<ReturnType<RemoteCalls[Method]>>> {
    this.#last += 1;
    const number = this.#last;
    return new Promise((resolve, reject) => {
      this.#asked.set(number, { resolve, reject });
      writeFrame(this.socket, { number, method, args });
    });
  }

  async close(): Promise<void> {
    if (this.socket.destroyed) return;
    this.socket.end();
    await once(this.socket, 'close');
  }
}
