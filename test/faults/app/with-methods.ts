/** Returns a backend or a state store with some methods replaced. */
export function withMethods<Target extends object>(
  original: Target,
  methods: Record<PropertyKey, unknown>,
): Target {
  return new Proxy(original, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (typeof value !== 'function') return value;
      return Object.hasOwn(methods, key) ? methods[key] : value.bind(target);
    },
  });
}
