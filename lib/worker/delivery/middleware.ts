import { JobMiddlewareException } from '../../contract/index.js';
import {
  type DeliveryScope,
  isObservable,
  type JobDelivery,
  type JobMiddleware,
  lastValueOf,
  originIn,
  type ProviderRef,
} from '../../jobs/index.js';

/**
 * Runs `work` inside the middleware, with the first as the outermost. It settles only when everything inside has ended.
 * If a middleware does not await `next()`, its outcome is that of `next()`.
 */
export function throughMiddleware(
  middleware: readonly ProviderRef[],
  scope: DeliveryScope,
  delivery: JobDelivery,
  work: () => Promise<unknown>,
): Promise<unknown> {
  const [outermost] = middleware;
  if (outermost === undefined) return work();
  const inner = async (): Promise<unknown> => throughMiddleware(middleware.slice(1), scope, delivery, work);
  return use(outermost, scope, delivery, inner);
}

async function use(
  provider: ProviderRef,
  scope: DeliveryScope,
  delivery: JobDelivery,
  work: () => Promise<unknown>,
): Promise<unknown> {
  const middleware = (await scope.resolve(provider)) as JobMiddleware;
  let running: Promise<unknown> | undefined;
  let hasEnded = false;
  const onEnd = (): void => void (hasEnded = true);
  const next = (): Promise<unknown> => {
    if (running !== undefined) {
      const message = `${provider.name}.use() called next() twice. Call it once, because a delivery runs its job once.`;
      return Promise.reject(new JobMiddlewareException(message));
    }
    running = work();
    running.then(onEnd, onEnd);
    return running;
  };
  let returned: unknown;
  try {
    returned = await middleware.use(delivery, next);
    if (isObservable(returned))
      returned = await lastValueOf(returned, originIn(delivery, 'middleware', delivery.signal));
  } catch (error) {
    await running?.catch(() => undefined);
    throw error;
  }
  if (running === undefined) {
    throw new JobMiddlewareException(
      `${provider.name}.use() returned without calling next(), so the job did not run. Call and await next(), or throw ` +
        'DeferJobException or FailJobException if the job must not run.',
    );
  }
  return hasEnded ? returned : running;
}
