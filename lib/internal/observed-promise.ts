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
