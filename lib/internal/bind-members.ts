/**
 * Binds the methods and getters of an instance. A program can then wrap it with `Object.create()` or a `Proxy`, which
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
