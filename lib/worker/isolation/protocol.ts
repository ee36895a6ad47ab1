// What a worker and its child say to each other.
import type { JobBody, JobHeader, StoredResult, WireValue } from '../../contract/index.js';
import type { Decrypted } from '../../jobs/index.js';
import { packError, type Packed, unpack } from './transfer.js';

/** Marks a process as a child, also for the application's preloads. Its value is the process id of the worker. */
export const PARENT_VARIABLE = 'KINETIS_ISOLATION_PARENT';
/** A child may be blocked when it exceeds its memory, so its guard thread writes this to stderr instead of sending a message. */
export const MEMORY_NOTICE = 'This process of an isolated job has exceeded maxMemoryMb, and is killed.';

export interface RunRequest {
  readonly connection: string;
  readonly worker: string;
  readonly queue: string;
  readonly header: JobHeader;
  /** Its arguments are decrypted. */
  readonly body: JobBody;
  readonly decrypted: Decrypted;
  readonly leaseSeconds: number | null;
  readonly maxAttempts: number;
  readonly maxMemoryMb: number | undefined;
  /** The child must call `started()`. */
  readonly confirmsStart: boolean;
  /** A listener gets the result, so the worker needs a copy even of one that cannot be stored. */
  readonly copiesResult: boolean;
  readonly carrier: Readonly<Record<string, string>>;
}

export type RunOutcome =
  | { readonly type: 'returned'; readonly result: StoredResult }
  /** `error` says why the result cannot be stored. `copy` is null if it was not asked for, or is too large. */
  | { readonly type: 'returnedUnstorable'; readonly copy: Packed | null; readonly error: Packed }
  | { readonly type: 'threw'; readonly error: Packed; readonly isRebuilt: boolean }
  /** The handler may still be running. `isOwn` means that this job's code is known to be the cause. */
  | {
      readonly type: 'unhandled';
      readonly origin: NodeJS.UncaughtExceptionOrigin;
      readonly error: Packed;
      readonly isOwn: boolean;
    }
  /** The process needs too much memory even before the job starts. */
  | { readonly type: 'tooLarge'; readonly memoryMb: number };

/** The calls of `progress()` and `log()` since the last report. The `dropped` lines came before `lines`. */
export interface Report {
  progress?: WireValue;
  readonly lines: string[];
  dropped: number;
}

/** The result of one dependency in a flow. If it could not be stored, `value` is the error that reading it throws. */
export interface FlowResult {
  readonly name: string;
  readonly value: Packed;
  readonly throws: boolean;
}

/** A call of an in-memory backend, or of the object that its method `part` returns. */
export interface BackendCall {
  readonly connection: string;
  readonly part: 'stateStore' | 'limitControls' | null;
  readonly method: string;
  readonly args: Packed;
}

export interface ChildMethods {
  /** The number tells this run from the earlier ones of the child, whose code may still make calls. */
  run(run: number, request: RunRequest): Promise<RunOutcome>;
  abort(reason: Packed): void;
  close(): void;
}

export interface ParentMethods {
  booted(): void;
  bootFailed(error: string): void;
  started(): void;
  /** The job has ended, but its outcome may take a while. */
  ended(): void;
  /** The child must get no further job. */
  retire(): void;
  /** The programs that the child has started, and that are still running. */
  programs(pids: readonly number[]): void;
  report(run: number, report: Report): Promise<void>;
  extend(run: number, seconds: number): Promise<void>;
  pauseFor(run: number, call: string, group: string | null, seconds: number): Promise<void>;
  /** Returns the number with which the child corrects the amount. */
  spend(run: number, amount: number): Promise<number>;
  correct(run: number, spent: number, actual: number): Promise<void>;
  write(run: number, json: string): Promise<void>;
  results(run: number): Promise<{ readonly results: FlowResult[]; readonly secrets: readonly string[] }>;
  /** The job has received these secrets of other jobs. */
  secrets(run: number, received: readonly string[]): void;
  backend(call: BackendCall): Promise<Packed>;
}

type Message =
  | {
      readonly kinetis: 'call';
      readonly id: number | null;
      readonly method: string;
      readonly args: unknown[];
    }
  | { readonly kinetis: 'resolve'; readonly id: number; readonly value: unknown }
  | { readonly kinetis: 'reject'; readonly id: number; readonly error: Packed };

/** A `ChildProcess`, or the child's own `process`. */
interface Port {
  send?(message: Message, handle: undefined, options: undefined, onSent: () => void): unknown;
  on(event: 'message', listener: (message: unknown) => void): unknown;
}

type Methods<Side> = { [Name in keyof Side]: (...args: never[]) => unknown };

/** Calls the methods of the other process. If that process ends, its open calls never settle. */
export class Channel<Remote extends Methods<Remote>, Local extends object> {
  methods: Local | null = null;
  /** Messages wait in this process's memory. They leave it only when the event loop runs. */
  isFull = false;
  readonly #port: Port;
  readonly #open = new Map<number, { resolve(value: unknown): void; reject(error: unknown): void }>();
  #lastId = 0;

  constructor(port: Port) {
    this.#port = port;
    port.on('message', (message) => this.#receive(message as Message | null));
  }

  call<Name extends keyof Remote & string>(
    method: Name,
    ...args: Parameters<Remote[Name]>
  ): Promise<Awaited<ReturnType<Remote[Name]>>> {
    return new Promise((resolve, reject) => {
      const id = (this.#lastId += 1);
      this.#send({ kinetis: 'call', id, method, args });
      this.#open.set(id, { resolve, reject });
    });
  }

  notify<Name extends keyof Remote & string>(method: Name, ...args: Parameters<Remote[Name]>): void {
    this.#send({ kinetis: 'call', id: null, method, args });
  }

  /** The callback also keeps a closed channel from emitting an error. */
  #send(message: Message): void {
    this.isFull = this.#port.send?.(message, undefined, undefined, () => (this.isFull = false)) === false;
  }

  /** The application may send other messages, such as those for a process manager. */
  #receive(message: Message | null): void {
    if (message?.kinetis === undefined) return;
    if (message.kinetis === 'call') return void this.#respond(message);
    const call = this.#open.get(message.id);
    this.#open.delete(message.id);
    if (message.kinetis === 'resolve') call?.resolve(message.value);
    else call?.reject(unpack(message.error));
  }

  async #respond({ id, method, args }: Extract<Message, { kinetis: 'call' }>): Promise<void> {
    try {
      const value: unknown = await Reflect.apply(Reflect.get(this.methods ?? {}, method), this.methods, args);
      if (id !== null) this.#send({ kinetis: 'resolve', id, value });
    } catch (error) {
      if (id !== null) this.#send({ kinetis: 'reject', id, error: packError(error) });
    }
  }
}

export type ParentChannel = Channel<ParentMethods, ChildMethods>;

let toParent: ParentChannel | undefined;

/** The channel of a child to its worker. */
export function parentChannel(): ParentChannel {
  return (toParent ??= new Channel(process));
}
