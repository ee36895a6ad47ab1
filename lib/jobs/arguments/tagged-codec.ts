import { MAX_BODY_BYTES, type WireValue } from '../../contract/index.js';
import { classChain, isNative, sourceOf } from '../constructor/syntax.js';
import { bigintCodec, bufferCodec, type Codec, dateCodec } from './built-in-codecs.js';
import { SizeBudget } from './size-budget.js';
import {
  copyWireValue,
  defineOwn,
  InvalidValue,
  isPlainObject,
  isWireObject,
  type Tagger,
  toWireValue,
  wrongType,
} from './wire-value.js';

export const BUFFER_TAG = '$buffer';

export const SCALARS = [
  { tag: '$date', declaration: 'Date', codec: dateCodec },
  { tag: '$bigint', declaration: 'BigInt', codec: bigintCodec },
  { tag: BUFFER_TAG, declaration: 'Buffer', codec: bufferCodec },
];

/** `$object` wraps a plain object that has one of these keys itself, so that data is never read as a tag. */
export const TAG = /^\$(date|bigint|buffer|object|instance)$|^\$instance:/;

/**
 * The codec of `@Arg(Object)` and `@Arg(SomeClass, …)`. It stores each Date, bigint, Buffer and instance of a listed
 * class as an object with one tag, such as `{ "$date": "…" }`, so every value is rebuilt with the type that it had.
 */
export function taggedCodec(classes: readonly Function[], repairsText = false): Codec {
  const byTag = new Map(classes.map((type) => [`$instance:${type.name}`, type]));
  const [first] = classes;
  if (first !== undefined) byTag.set('$instance', first);
  const tagger = taggerFor((type) => {
    if (!classes.includes(type)) return null;
    // A single class is stored without its name, so that it can be renamed or minified.
    return classes.length === 1 ? '$instance' : `$instance:${type.name}`;
  });
  const format = { tagger, repairsText };
  return {
    classes,
    encode: (value, budget) => toWireValue(value, budget, format),
    decode: (value) => revive(copyWireValue(value), byTag),
  };
}

function taggerFor(tagOfClass: (type: Function) => string | null): Tagger {
  return (value, budget) => {
    if (isPlainObject(value))
      return Object.keys(value).some((key) => TAG.test(key)) ? ['$object', value] : null;
    const scalar = SCALARS.find(({ codec }) => codec.is(value));
    if (scalar !== undefined) return [scalar.tag, scalar.codec.write(value, budget)];
    const type = classOf(value);
    const tag = type === null ? null : tagOfClass(type);
    return tag === null ? null : [tag, Object.fromEntries(Object.entries(value as object))];
  };
}

function classOf(value: unknown): Function | null {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return null;
  const prototype = Reflect.getPrototypeOf(value);
  const type: unknown = prototype?.constructor;
  return typeof type === 'function' && type.prototype === prototype ? type : null;
}

/** `value` must be a copy, because its plain objects are changed in place. A second copy would slow every delivery. */
function revive(value: WireValue, classes: ReadonlyMap<string, Function>): unknown {
  if (Array.isArray(value)) return value.map((element: WireValue) => revive(element, classes));
  if (!isWireObject(value)) return value;
  const keys = Object.keys(value);
  const tag = keys.length === 1 ? keys[0] : undefined;
  if (tag !== undefined && TAG.test(tag)) return reviveTagged(tag, value[tag] ?? null, classes);
  for (const key of keys) {
    const field = value[key];
    // The property is an own one, so this is safe for `__proto__` too.
    if (typeof field === 'object') (value as Record<string, unknown>)[key] = revive(field, classes);
  }
  return value;
}

function reviveTagged(tag: string, content: WireValue, classes: ReadonlyMap<string, Function>): unknown {
  const scalar = SCALARS.find((each) => each.tag === tag);
  if (scalar !== undefined) return scalar.codec.decode(content, []);
  const type = tag === '$object' ? Object : classes.get(tag);
  if (type === undefined)
    throw new InvalidValue('a value with an instance of a class that @Arg() does not list');
  // The constructor is not called: it may need arguments, and its defaults would replace undefined properties.
  return reviveInto(Object.create(type.prototype) as object, content, classes);
}

function reviveInto(target: object, properties: WireValue, classes: ReadonlyMap<string, Function>): object {
  if (!isWireObject(properties)) throw wrongType(properties, 'an object');
  for (const [key, value] of Object.entries(properties)) defineOwn(target, key, revive(value, classes));
  return target;
}

/** A `#private` member, as written or as tsc, SWC and esbuild compile it for targets before ES2022. */
const PRIVATE_MEMBER = /this\.#|\.(set|add)\(this[,)]|_class_private_\w+_init|__privateAdd\(/;

/** Whether a copy of its properties restores an instance. A Map, or a class with `#private` members, has hidden state. */
export function isDataClass(type: unknown): type is Function {
  if (typeof type !== 'function' || typeof type.prototype !== 'object') return false;
  return classChain(type).every((each) => !isNative(each) && !PRIVATE_MEMBER.test(sourceOf(each)));
}

/** Returns the `@Arg(…)` that makes a rejected value serializable, or null if none does. */
export function suggestArg(value: unknown, listed: readonly Function[]): string | null {
  const classes = new Set(listed);
  const tagger = taggerFor((type) => {
    if (!classes.has(type) && (type.name === '' || !isDataClass(type))) return null;
    classes.add(type);
    return '$instance';
  });
  try {
    toWireValue(value, new SizeBudget(MAX_BODY_BYTES), { tagger, repairsText: false });
  } catch {
    return null;
  }
  const names = [...classes].map(({ name }) => name).join(', ');
  return `@Arg(${names || (SCALARS.find(({ codec }) => codec.is(value))?.declaration ?? 'Object')})`;
}
