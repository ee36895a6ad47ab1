// The relatives of a job class are its aliases, and the names and aliases of the job classes that it extends.

/** Only the classes that have relatives are listed, under their names and aliases. */
const loaded = new Map<string, readonly string[]>();

/** Returns the relatives of a class that is being declared, or undefined if it has none. */
export function declareRelatives(
  name: string,
  aliases: readonly string[],
  parent: { readonly name: string; readonly relatives?: readonly string[] | undefined } | undefined,
): readonly string[] | undefined {
  const inherited = parent === undefined ? [] : [parent.name, ...(parent.relatives ?? [])];
  const names = [...new Set([name, ...aliases, ...inherited])];
  if (names.length === 1) {
    loaded.delete(name);
    return undefined;
  }
  for (const each of [name, ...aliases]) loaded.set(each, names);
  return names.slice(1);
}

/** Returns a stored name with the relatives of its class, as far as this process has loaded that class. */
export function withLoadedRelatives(name: string): readonly string[] {
  return loaded.get(name) ?? [name];
}
