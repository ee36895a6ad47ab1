import 'reflect-metadata';
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { JobDeclarationException } from '../contract/index.js';
import { JOB_OPTIONS } from './job-options.js';

type Settings = Readonly<Record<string, unknown>>;

const SETTINGS = 'kinetis-queue:job-settings';

const DEFAULTS: Settings = v.parse(JOB_OPTIONS, {});

/** The names belong to one class. The other options describe its arguments, whose format a subclass keeps without them. */
const NOT_REPEATED = ['name', 'aliases', 'args', 'schema', 'sensitive'];

/** Keeps the validated options of a job class for the check of its subclasses. */
export function rememberSettings(target: Function, settings: Settings): void {
  Reflect.defineMetadata(SETTINGS, settings, target);
}

/**
 * Throws if `options` leaves out an option of the nearest job class above `target`. A subclass inherits no option, because
 * its stored jobs would be stranded if its queue or its connection changed.
 */
export function assertRepeatsOptions(target: Function, options: object): void {
  const parent = Reflect.getPrototypeOf(target) as Function;
  const settings = Reflect.getMetadata(SETTINGS, parent) as Settings | undefined;
  if (settings === undefined) return;
  const inheritsHandle = target.prototype.handle === parent.prototype.handle;
  const isSet = (option: string): boolean =>
    option === 'inject'
      ? inheritsHandle && Object(settings[option]).length > 0
      : !NOT_REPEATED.includes(option) && !isDeepStrictEqual(settings[option], DEFAULTS[option]);
  const lost = Object.keys(settings).filter((option) => isSet(option) && !(option in options));
  if (lost.length === 0) return;
  throw new JobDeclarationException(
    `Job class ${target.name} extends ${parent.name}, but @Job() does not inherit options. Repeat these in its @Job(): ` +
      `${lost.join(', ')}. To use a default instead, set the option to undefined. If you change the queue or the ` +
      'connection, keep a worker on the old one until its jobs have run.',
  );
}
