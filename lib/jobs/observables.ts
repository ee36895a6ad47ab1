// An Observable does its work only for a subscriber, so a job that merely returned one would succeed without its work.
import { orUndefined } from '../internal/or-undefined.js';
import { generatorError, isGenerator } from './generators.js';
import type { ObservableLike } from './job-definition.js';
import { JobDelivery } from './job-delivery.js';

interface Source {
  subscribe(observer: { next(value: unknown): void; error(error: unknown): void; complete(): void }): {
    unsubscribe(): void;
  };
  /** A Subject has it. */
  readonly next?: unknown;
  /** The result of `pipe()` has it. If the pipe starts at a Subject, RxJS gives that result `next()` too. */
  readonly operator?: unknown;
}

/** The code that returned a value. */
export interface Origin {
  /** Begins a warning, such as "The handler of job SendMail". */
  readonly title: string;
  readonly signal?: AbortSignal;
  warn(warning: string): void;
}

/** Recognizes the Observables of any copy of RxJS. `subscribe()` alone is not enough, because a Redis client has one too. */
export function isObservable(value: unknown): value is ObservableLike {
  if (typeof value !== 'object' || value === null) return false;
  // A Proxy may throw for a property that it does not know.
  return orUndefined(() => typeof Reflect.get(value, 'subscribe') === 'function' && 'lift' in value) === true;
}

/** Also recognizes the result of `users.map((user) => http.post(…))`. */
export function hasObservable(value: unknown): value is ObservableLike | unknown[] {
  return Array.isArray(value) ? value.some(isObservable) : isObservable(value);
}

/**
 * Subscribes, as Nest does for a controller. Resolves with the last value, or with undefined if there is none. An abort
 * unsubscribes, and rejects with its reason.
 */
export async function lastValueOf(observable: ObservableLike | unknown[], origin: Origin): Promise<unknown> {
  const warnOfNested = (): void =>
    origin.warn(
      `${origin.title} returned an Observable inside an array or another Observable. Nothing subscribes to it, so its ` +
        'work may not be done. Return one Observable, for example with forkJoin() or mergeMap().',
    );
  if (Array.isArray(observable)) {
    warnOfNested();
    return observable;
  }
  const source = observable as Source;
  if (typeof source.next === 'function' && source.operator === undefined) {
    origin.warn(
      `${origin.title} returned a Subject, which may never complete, so the job did not wait for it. To wait, return ` +
        'firstValueFrom() or lastValueFrom() of it. Otherwise return nothing.',
    );
    return undefined;
  }
  const { signal } = origin;
  signal?.throwIfAborted();
  let subscription: ReturnType<Source['subscribe']> | undefined;
  let onAbort!: () => void;
  try {
    return await new Promise((resolve, reject) => {
      let last: unknown;
      onAbort = () => reject(signal?.reason);
      signal?.addEventListener('abort', onAbort);
      subscription = source.subscribe({
        next: (value) => {
          last = value;
          if (isObservable(value)) warnOfNested();
        },
        error: reject,
        complete: () => resolve(last),
      });
    });
  } finally {
    signal?.removeEventListener('abort', onAbort);
    subscription?.unsubscribe();
  }
}

export function originIn(delivery: JobDelivery, role: string, signal?: AbortSignal): Origin {
  return {
    title: `The ${role} of job ${delivery.name}`,
    ...(signal && { signal }),
    warn: (warning) => JobDelivery.warnOfObservable(delivery, warning),
  };
}

/** Awaits what a handler returned: a value, an Observable, or a promise of either. */
export function handlerResult(returned: unknown, delivery: JobDelivery): Promise<unknown> {
  if (returned === undefined) return Promise.resolve();
  return Promise.resolve(returned).then((value) => {
    if (isGenerator(value)) throw generatorError(originIn(delivery, 'handler').title);
    return hasObservable(value) ? lastValueOf(value, originIn(delivery, 'handler', delivery.signal)) : value;
  });
}

/** The same for an `@OnJobFailed()` method. It ignores the signal, which has aborted if the job timed out. */
export async function failureHandled(returned: unknown, delivery: JobDelivery): Promise<void> {
  const value: unknown = await returned;
  const origin = originIn(delivery, 'failure handler');
  if (isGenerator(value)) throw generatorError(origin.title);
  if (hasObservable(value)) await lastValueOf(value, origin);
}

/** The warning for code whose Observable nothing subscribes to, as with Nest's `@OnEvent()` and BullMQ's processors. */
export function notSubscribed(title: string): string {
  return `${title} returned an Observable, and nothing subscribes to it, so its work may not be done. Await lastValueFrom() of it.`;
}
