// What classes declare about their secrets. The marks are kept on a class's prototype, because a decorator that replaces
// the class with a Proxy or a wrapper function keeps only that.
import 'reflect-metadata';
import { types } from 'node:util';
import { orUndefined } from '../../internal/or-undefined.js';
import { EMITTED_TYPES, ownMetadataList } from '../metadata.js';

export interface SensitiveMark {
  readonly sensitive?: boolean;
  /** The fields of the value that are sensitive, if only some are. */
  readonly sensitiveFields?: readonly string[] | undefined;
  /** What the value is declared as. If that is a class with secrets, the whole value is sensitive. */
  readonly types?: readonly unknown[];
}

/** A constructor parameter can have several marks. */
export interface ParameterMark extends SensitiveMark {
  readonly index: number;
}

const MARKS = 'kinetis-queue:sensitive-marks';
const WERE_READ = 'kinetis-queue:sensitive-marks-read';

export function addMark(target: Function, index: number, mark: SensitiveMark): void {
  const prototype = target.prototype as object;
  Reflect.defineMetadata(MARKS, [...ownMetadataList(MARKS, prototype), { ...mark, index }], prototype);
}

/** The marks of one constructor. The type that the compiler emitted for a parameter counts as a mark too. */
export function marksOf(prototype: object): readonly ParameterMark[] {
  const type = classOfPrototype(prototype);
  const emitted = type === null ? [] : ownMetadataList(EMITTED_TYPES, type);
  return [
    ...ownMetadataList<ParameterMark>(MARKS, prototype),
    ...emitted.map((each, index) => ({ index, types: [each] })),
  ];
}

export function classOfPrototype(prototype: object): Function | null {
  const type: unknown = Reflect.getOwnPropertyDescriptor(prototype, 'constructor')?.value;
  return typeof type === 'function' ? type : null;
}

/** Returns a prototype and those above it. It leaves out the last one, which is that of Object in some realm. */
export function prototypeChain(prototype: unknown): readonly object[] {
  if (typeof prototype !== 'object' || prototype === null) return [];
  const parent = Reflect.getPrototypeOf(prototype);
  return parent === null ? [] : [prototype, ...prototypeChain(parent)];
}

function prototypesOfClass(type: unknown): readonly object[] {
  return typeof type === 'function' ? prototypeChain(type.prototype) : [];
}

/** Adds the prototypes of the classes that their constructors' parameters are declared as, at any depth. */
function withNestedClasses(prototypes: readonly object[]): readonly object[] {
  const found = new Set(prototypes);
  for (const prototype of found) {
    const declared = marksOf(prototype).flatMap((mark) => mark.types ?? []);
    for (const nested of declared.flatMap(prototypesOfClass)) found.add(nested);
  }
  return [...found];
}

function isAnyMarked(prototypes: readonly object[]): boolean {
  return withNestedClasses(prototypes)
    .flatMap(marksOf)
    .some(({ sensitive, sensitiveFields }) => sensitive || sensitiveFields);
}

/** Whether `type` is a class whose instances hold a sensitive value, also through a superclass or a nested class. */
export function hasSecrets(type: unknown): boolean {
  return isAnyMarked(prototypesOfClass(type));
}

export function isSecret(mark: SensitiveMark): boolean {
  return Boolean(mark.sensitive || mark.sensitiveFields || mark.types?.some(hasSecrets));
}

/** Like `hasSecrets()`, for a caller that keeps the result. The classes that it depends on accept no more marks. */
export function readHasSecrets(type: unknown): boolean {
  for (const prototype of withNestedClasses(prototypesOfClass(type)))
    Reflect.defineMetadata(WERE_READ, true, prototype);
  return hasSecrets(type);
}

export function wereMarksRead(target: Function): boolean {
  return Reflect.hasOwnMetadata(WERE_READ, target.prototype as object);
}

/** Whether a value is or contains an instance of a class with secrets. Never throws. */
export function containsSecretInstance(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const objects = new Set([value]);
  const prototypes = new Set<object | null>();
  for (const object of objects) {
    // The trap of a Proxy may throw.
    orUndefined(() => {
      prototypes.add(Reflect.getPrototypeOf(object));
      for (const each of contentOf(object)) if (typeof each === 'object' && each !== null) objects.add(each);
    });
  }
  return orUndefined(() => isAnyMarked([...prototypes].flatMap(prototypeChain))) ?? false;
}

/** It calls no getter of an object, which may load a relation of an entity. */
function contentOf(object: object): Iterable<unknown> {
  if (ArrayBuffer.isView(object)) return [];
  // Reading descriptors would make a long array ten times slower.
  if (Array.isArray(object)) return Object.values(object);
  if (types.isMap(object) || types.isSet(object)) return [...object.keys(), ...object.values()];
  return Object.keys(object).map((key): unknown => Reflect.getOwnPropertyDescriptor(object, key)?.value);
}
