/**
 * Binds the methods and getters of an instance. `Object.create()` can then derive a view of it that has other methods, which
 * `#private` fields would otherwise prevent.
 */
export function bindMembers<Instance extends object>(instance: Instance): Instance {
  const members = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(instance));
  for (const [name, member] of Object.entries(members)) {
    if (name === 'constructor') continue;
    const bound =
      member.get === undefined ? { value: member.value.bind(instance) } : { get: member.get.bind(instance) };
    Object.defineProperty(instance, name, { ...member, ...bound });
  }
  return instance;
}

/** Returns a view of an instance in which `members` replace its own. Unlike `bindMembers()`, it leaves the instance as it is. */
export function withMembers<Instance extends object>(instance: Instance, members: object): Instance {
  return new Proxy(instance, {
    get(_, name) {
      if (Object.hasOwn(members, name)) return Reflect.get(members, name);
      const member: unknown = Reflect.get(instance, name);
      return typeof member === 'function' ? member.bind(instance) : member;
    },
  });
}

const TARGET = Symbol('target');

/** Call it in the constructor of a class that `allowProxies()` has changed. */
export function markTarget(instance: object): void {
  Object.defineProperty(instance, TARGET, { value: instance });
}

/** Like `bindMembers()`, but the members stay on the prototype, where tests and tracing replace them. */
export function allowProxies({ prototype }: { readonly prototype: object }): void {
  for (const [name, member] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    for (const part of ['value', 'get', 'set'] as const) {
      const original: unknown = member[part];
      if (name === 'constructor' || typeof original !== 'function') continue;
      member[part] = function (this: { [TARGET]?: object }, ...args: unknown[]): unknown {
        return original.apply(this[TARGET] ?? this, args);
      };
    }
    Object.defineProperty(prototype, name, member);
  }
}
