import type { QueueBackend } from '@kinetis/nestjs-queue';

/** Returns the backend with some methods replaced. */
export function withMethods(backend: QueueBackend, methods: Record<PropertyKey, unknown>): QueueBackend {
  return new Proxy(backend, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (typeof value !== 'function') return value;
      return Object.hasOwn(methods, key) ? methods[key] : value.bind(target);
    },
  });
}
