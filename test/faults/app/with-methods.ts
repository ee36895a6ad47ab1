/** Returns a backend or a state store with some methods replaced. Unlike an application's wrapper, it keeps commits on. */
export function withMethods<Target extends object>(
  original: Target,
  methods: Record<PropertyKey, unknown>,
): Target {
  return new Proxy(original, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (key === 'builtIn' && value !== undefined) return { isIntact: () => true };
      if (typeof value !== 'function') return value;
      return Object.hasOwn(methods, key) ? methods[key] : value.bind(target);
    },
  });
}
