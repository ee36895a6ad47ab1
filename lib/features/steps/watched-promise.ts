/** An application may have replaced the global `Promise`. */
const NativePromise = (async () => undefined)().constructor as PromiseConstructor;

/** The function that resolves or rejects another promise. `Promise.race()` passes the same one to all of its members. */
export type Resolver = (value: never) => unknown;

/** One call of `then()`. */
interface Listener {
  readonly resolve: Resolver | undefined;
  readonly reject: Resolver | undefined;
  readonly chained: WatchedPromise<unknown>;
}

/** A promise further down a chain of `then()` calls counts as awaited, which bounds the recursion. */
const MAX_DEPTH = 10;

/** Only the first call of a resolver has an effect. */
const called = new WeakSet<Resolver>();

/**
 * `await`, `then()` and `Promise.all()` all read the `constructor` of a promise. This one reports that, and returns the native
 * class. So it settles in the same tick as a plain promise, and the races of a handler keep their winners.
 *
 * It also knows who listens to it. `await` only reads the `constructor`, whereas `Promise.race()` and its relatives read it and
 * then call `then()` with resolvers.
 */
export class WatchedPromise<Value> extends NativePromise<Value> {
  onUse: (() => void) | undefined;
  readonly #listeners: Listener[] = [];
  #awaits = 0;
  #depth = 0;
  #wasJustRead = false;
  #isChaining = false;

  static {
    Reflect.defineProperty(this.prototype, 'constructor', {
      get(this: WatchedPromise<unknown>) {
        return #awaits in this ? this.#onRead() : NativePromise;
      },
    });
  }

  /** Like `source.then(map)`, but calls `onUse` when the result is awaited or chained. A rejection never counts as unhandled. */
  static of<From, To>(
    source: Promise<From>,
    map: (value: From) => To,
    onUse?: () => void,
  ): WatchedPromise<To> {
    const promise = new WatchedPromise<To>((resolve, reject) => {
      source.then((value) => {
        try {
          resolve(map(value));
        } catch (error) {
          reject(error);
        }
      }, reject);
    });
    promise.catch(() => undefined);
    promise.#listeners.pop();
    promise.onUse = onUse;
    return promise;
  }

  // oxlint-disable-next-line unicorn/no-thenable
  override then<Fulfilled = Value, Rejected = never>(
    onFulfilled?: ((value: Value) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.onUse?.();
    const [resolve, reject] = [asResolver(onFulfilled), asResolver(onRejected)];
    if (resolve && this.#wasJustRead) this.#awaits -= 1;
    this.#wasJustRead = false;
    this.#isChaining = true;
    const chained = super.then(
      resolve ? noting(resolve) : onFulfilled,
      reject ? noting(reject) : onRejected,
    ) as WatchedPromise<Fulfilled | Rejected>;
    this.#isChaining = false;
    chained.#depth = this.#depth + 1;
    if (chained.#depth <= MAX_DEPTH) this.#listeners.push({ resolve, reject, chained });
    return chained;
  }

  /** The resolvers that the success of this promise leads to. */
  get resolvers(): Resolver[] {
    return this.#listeners.flatMap(({ resolve, chained }) => [
      ...(resolve ? [resolve] : []),
      ...chained.resolvers,
    ]);
  }

  /**
   * Returns when the last of its listeners will have lost a race: 0 if that has happened, and Infinity if it may never happen.
   * `ends` says when other promises will call their resolvers.
   */
  lostAt(ends?: ReadonlyMap<Resolver, number>): number {
    if (this.#awaits > 0 || this.#listeners.length === 0) return Infinity;
    const times = this.#listeners.map(({ resolve, reject, chained }) =>
      [resolve, reject].some((each) => each && called.has(each))
        ? 0
        : Math.min((resolve && ends?.get(resolve)) ?? Infinity, chained.lostAt(ends)),
    );
    return times.reduce((latest, time) => Math.max(latest, time));
  }

  /** The native `then()` reads the `constructor` to create its result, which must be watched too. */
  #onRead(): unknown {
    if (this.#isChaining) return WatchedPromise;
    this.onUse?.();
    this.#awaits += 1;
    this.#wasJustRead = true;
    queueMicrotask(() => (this.#wasJustRead = false));
    return NativePromise;
  }
}

/** The engine's resolvers are native functions without a name. */
function asResolver(callback: unknown): Resolver | undefined {
  const isResolver =
    typeof callback === 'function' &&
    callback.name === '' &&
    Function.prototype.toString.call(callback).endsWith('{ [native code] }');
  return isResolver ? (callback as Resolver) : undefined;
}

function noting(resolver: Resolver): (value: unknown) => never {
  return (value) => {
    called.add(resolver);
    return resolver(value as never) as never;
  };
}
