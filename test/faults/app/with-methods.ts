import type { QueueBackend } from '@kinetis/nestjs-queue';

/** The backend, with `methods` in place of those that it has by the same names. */
export function withMethods(backend: QueueBackend, methods: Record<PropertyKey, unknown>): QueueBackend {
  return new Proxy(backend, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (typeof value !== 'function') return value;
      return Object.hasOwn(methods, key) ? methods[key] : value.bind(target);
    },
  });
}
