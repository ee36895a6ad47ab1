/** An application may have replaced the global `Promise`. */
const NativePromise = (async () => undefined)().constructor as PromiseConstructor;

/**
 * `await`, `then()` and `Promise.all()` all read the `constructor` of a promise. This one reports that, and returns the native
 * class. So it settles in the same tick as a plain promise, and the races of a handler keep their winners.
 */
class WatchedPromise<Value> extends NativePromise<Value> {
  onUse: (() => void) | undefined;

  static {
    Reflect.defineProperty(this.prototype, 'constructor', {
      get(this: WatchedPromise<unknown>) {
        this.onUse?.();
        return NativePromise;
      },
    });
  }
}

/** Like `source.then(map)`, but calls `onUse` when the result is awaited or chained. A rejection never counts as unhandled. */
export function watchedThen<From, To>(
  source: Promise<From>,
  map: (value: From) => To,
  onUse?: () => void,
): Promise<To> {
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
  promise.onUse = onUse;
  return promise;
}
