// Only the arguments of a job or an event are stored. A worker gets every other field from the constructor, so the field
// must have the same value each time. The values are only compared, because they may be secrets.
import { UnserializableJobException } from '../../contract/index.js';
import { findAtAnyTime } from '../../internal/past-clock.js';
import { classChain, sourceOf } from '../constructor/syntax.js';
import type { ArgumentPlan, SerializableClass } from './argument-plan.js';

export const LOST_FIELD_ADVICE =
  'Make it a constructor parameter, which may have a default such as randomUUID() or new Date(). If only the handler ' +
  'uses it, make it a local variable.';

/** Throws `UnserializableJobException` if a worker would see another value in one of the job's fields. */
export function assertNoLostField(call: string, type: SerializableClass, job: object): void {
  const problem = describeLostField(type, job);
  if (problem === undefined) return;
  throw new UnserializableJobException(`${call}: job ${type.name} has ${problem}. ${LOST_FIELD_ADVICE}`);
}

/** Calls the constructor again, but only if the instance has a primitive or a date that is not an argument. */
export function describeLostField(type: SerializableClass, instance: object): string | undefined {
  const fields = otherFields(type, instance);
  if (fields.length === 0) return undefined;
  const values = fields.map((field) => comparableField(instance, field));
  if (values.every((value) => value === NOT_COMPARED)) return undefined;
  const lost = findAtAnyTime(() => {
    const second = new type.target(
      ...type.args.map(({ property }): unknown => Reflect.get(instance, property)),
    );
    return fields.find(
      (field, index) =>
        values[index] !== NOT_COMPARED && !Object.is(values[index], comparableField(second, field)),
    );
  });
  if (lost === undefined) return undefined;
  // A name that is not an identifier was probably copied from data.
  return (
    `${/^[\w$]{1,80}$/.test(lost) ? `the field "${lost}"` : 'a field'}, which a worker would get with another value. Only ` +
    "the constructor's arguments are stored, and this field is generated, reads the clock or was assigned later"
  );
}

/** Every push runs this, so it allocates nothing for an instance that has only its arguments. */
function otherFields({ args, privateGetters }: SerializableClass, instance: object): readonly string[] {
  let fields = privateGetters ?? NONE;
  let index = 0;
  for (const key in instance) {
    if (key !== args[index]?.property && Object.hasOwn(instance, key) && !isArgument(args, key))
      fields = [...fields, key];
    index += 1;
  }
  return fields;
}

const NONE: readonly string[] = [];

function isArgument(args: readonly ArgumentPlan[], key: string): boolean {
  return args.some(({ property }) => property === key);
}

/** As written, or as compilers emit `accessor`. */
const PRIVATE_GETTER = /^get [^{]*\{\s*return this\.#[\w$]+;?\s*\}$/;

/** A `#private` field can be read only through a getter. One that does nothing else is safe to call. */
export function privateGettersOf({ target, args }: SerializableClass): readonly string[] {
  return classChain(target)
    .flatMap(({ prototype }) => Object.entries(Object.getOwnPropertyDescriptors(prototype)))
    .filter(([, { get }]) => get !== undefined && PRIVATE_GETTER.test(sourceOf(get)))
    .map(([name]) => name)
    .filter((name) => !isArgument(args, name));
}

const NOT_COMPARED = Symbol('not compared');

/** Returns a primitive. A `Date` has one in `valueOf()`, and so have the dates of libraries such as Luxon and Day.js. */
function comparableField(instance: object, field: string): unknown {
  try {
    // A getter may return a new value on purpose.
    if (Reflect.getOwnPropertyDescriptor(instance, field)?.get !== undefined) return NOT_COMPARED;
    const value: unknown = Reflect.get(instance, field);
    if (typeof value !== 'object' || value === null) return isData(value) ? value : NOT_COMPARED;
    const isTemporal = String(Reflect.get(value, Symbol.toStringTag)).startsWith('Temporal.');
    const primitive: unknown = isTemporal ? JSON.stringify(value) : value.valueOf();
    return typeof primitive === 'number' || typeof primitive === 'string' ? primitive : NOT_COMPARED;
  } catch {
    return NOT_COMPARED;
  }
}

/** Two functions or symbols differ even if they mean the same. */
function isData(value: unknown): boolean {
  return typeof value !== 'function' && typeof value !== 'symbol';
}
