import { InFlight } from './in-flight.js';

/** A promise that knows whether anyone waits for it. `await` calls the `then()` of a subclass. */
class ObservedPromise<T> extends Promise<T> {
  isObserved = false;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  // oxlint-disable-next-line unicorn/no-thenable -- it is a promise
  override then<Value = T, Recovered = never>(
    onValue?: ((value: T) => Value | PromiseLike<Value>) | null,
    onError?: ((error: unknown) => Recovered | PromiseLike<Recovered>) | null,
  ): Promise<Value | Recovered> {
    this.isObserved = true;
    return super.then(onValue, onError);
  }
}

/** Runs `work`. If it fails and the caller ignores the promise, `onIgnored` gets the error, and the process does not end. */
export function mayBeIgnored<T>(work: () => Promise<T>, onIgnored: (error: unknown) => void): Promise<T> {
  const promise = new ObservedPromise<T>((resolve) => resolve(work()));
  promise.catch((error: unknown) => setImmediate(() => promise.isObserved || onIgnored(error)));
  promise.isObserved = false;
  return promise;
}

/** Calls whose errors must not go unnoticed. */
export class ObservedCalls {
  readonly #inFlight = new InFlight();
  readonly #rejected: ObservedPromise<unknown>[] = [];

  /** `call` has just come from `mayBeIgnored()`. */
  add<T>(call: Promise<T>): Promise<T> {
    void this.#inFlight.track(call.catch(() => this.#rejected.push(call as ObservedPromise<T>)));
    return Object.assign(call, { isObserved: false });
  }

  /** Waits for the calls, and throws the first error that their caller has ignored. */
  async assertNoneIgnored(): Promise<void> {
    await this.#inFlight.ended();
    await this.#rejected.find((call) => !call.isObserved);
  }
}
