import { hash } from 'node:crypto';
import { types } from 'node:util';

const serials = new WeakMap<object, number>();
let lastSerial = 0;

/** Says whether the function in a property equals any other with the same source code. */
export type BySource = (property: string, value: unknown) => boolean;

/**
 * Returns the same string for settings that are equal now. The order of properties does not count, and neither do those that
 * are undefined. A function, an instance of a class and an object with a getter equal only themselves. The string is a digest,
 * because settings contain passwords.
 */
export function settingsKey(settings: unknown, bySource?: BySource): string {
  return hash('sha256', textOf(settings, [], bySource), 'base64');
}

/** Returns equal settings that a later assignment to the given object does not change, if a copy can be equal. */
export function copyOfSettings<Settings extends object>(settings: Settings): Settings {
  return isPlain(settings) && !hasGetter(settings) ? { ...settings } : settings;
}

function hasGetter(object: object): boolean {
  return Object.values(Object.getOwnPropertyDescriptors(object)).some(({ get }) => get !== undefined);
}

function textOf(value: unknown, ancestors: readonly object[], bySource?: BySource): string {
  if (typeof value === 'string') return JSON.stringify(value);
  if (Object(value) !== value) return `${typeof value} ${String(value)}`;
  if (types.isUint8Array(value)) return `bytes ${Buffer.from(value).toString('base64')}`;
  const object = value as object;
  if (!isPlain(object) || ancestors.includes(object)) return referenceTo(object);
  const properties = Object.entries(Object.getOwnPropertyDescriptors(object));
  const texts = properties
    .filter(([, property]) => property.value !== undefined)
    .map(([name, { value: each }]) => {
      const compared: unknown = typeof each === 'function' && bySource?.(name, each) ? [String(each)] : each;
      return `${JSON.stringify(name)}: ${textOf(compared, [...ancestors, object], bySource)}`;
    });
  // Two getters may agree now and differ later, as those of rotating passwords do.
  if (hasGetter(object)) texts.push(referenceTo(object));
  return `{${texts.sort().join()}}`;
}

function isPlain(object: object): boolean {
  if (types.isProxy(object)) return false;
  const prototype: object | null = Object.getPrototypeOf(object);
  // Under Jest, there is more than one `Object.prototype`.
  return Array.isArray(object) || prototype === null || Object.hasOwn(prototype, 'isPrototypeOf');
}

function referenceTo(object: object): string {
  return `reference ${serials.getOrInsertComputed(object, () => (lastSerial += 1))}`;
}
