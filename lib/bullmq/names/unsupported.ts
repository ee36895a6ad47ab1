import { unsupported } from '../jobs/job-options.js';
import { warnOnce } from './errors.js';

export const USE_MONITORING =
  'Use the dashboard, QueueAdmin or OpenTelemetry (docs/operations/observability.md).';
export const USE_PROCESSOR = 'Give the Worker a function, and return or throw from it.';

/** Adds members that throw. They have no types, so the compiler reports their use first. Each key lists names. */
export function rejectMembers(type: Function, alternatives: Readonly<Record<string, string>>): void {
  for (const [names, alternative] of Object.entries(alternatives)) {
    for (const name of names.split(' ')) {
      const error = (): Error => unsupported(name, alternative);
      const get = (): never => {
        throw error();
      };
      // A subclass may have a field of this name. Compiled for ES2021, as Jest may do, a field is an assignment.
      function set(this: object, value: unknown): void {
        Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
      }
      const method = { value: () => Promise.reject(error()), writable: true };
      const member = name.endsWith('()') ? method : { get, set };
      Object.defineProperty(type.prototype, name.replace('()', ''), { ...member, configurable: true });
    }
  }
}

/** Warns once in a process about each option that is set, but has no effect. */
export function warnOfUnused(subject: string, options: object, used: readonly string[]): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || used.includes(name)) continue;
    warnOnce(
      `The option ${name} of ${subject} has no effect. See docs/guides/bullmq-classes.md, and remove it.`,
    );
  }
}
