// Turns sensitive values into the strings that an error, a log or a result may quote.
import { types } from 'node:util';
import type { WireObject, WireValue } from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { ArgumentPlan } from '../arguments/argument-plan.js';
import { bufferCodec } from '../arguments/built-in-codecs.js';
import { decryptedIn, fieldPathsIn, markedFields, withProducersMarks } from '../arguments/marked-values.js';
import { partsOf, secretParts } from '../arguments/schema-output.js';
import { BUFFER_TAG } from '../arguments/tagged-codec.js';
import { isWireObject, valueAt } from '../arguments/wire-value.js';
import type { Secret } from './secret-index.js';

type Visit = (secret: Secret) => void;

interface SensitiveValues {
  /** A value that is both marked and encrypted is read once. */
  readonly stored: Set<unknown>;
  /** What custom codecs and schemas make of them. */
  readonly decoded: unknown[];
}

/** The arguments of each running job, by their stored form. Decoding them again would not find a generated secret. */
const decodedArguments = new WeakMap<WireObject, readonly unknown[]>();

export function rememberDecoded(plans: readonly ArgumentPlan[], args: WireObject, values: unknown[]): void {
  if (plans.some(({ codec }) => codec.isCustom)) decodedArguments.set(args, values);
}

/** Visits the strings and numbers of the sensitive arguments, as stored and as decoded. Without `plans`, all are sensitive. Never throws. */
export function forEachSecret(plans: readonly ArgumentPlan[] | null, args: WireObject, visit: Visit): void {
  const values = plans === null ? undefined : orUndefined(() => sensitiveValues(plans, args));
  for (const value of values?.stored ?? [args]) forEachStoredText(value, visit);
  if (values?.decoded.length) forEachText(values.decoded, visit);
}

function sensitiveValues(plans: readonly ArgumentPlan[], args: WireObject): SensitiveValues {
  // The class in this process may lack an argument that the producer has encrypted.
  const { paths, parts } = decryptedIn(args);
  const stored = new Set([...paths.map((path) => valueAt(args, path)), parts]);
  const values = { stored, decoded: [] };
  addSensitiveValues(values, withProducersMarks(plans, args), args, false);
  return values;
}

function addSensitiveValues(
  values: SensitiveValues,
  plans: readonly ArgumentPlan[],
  args: WireObject,
  areAllSensitive: boolean,
): void {
  plans.forEach((plan, index) => {
    const { property, sensitiveFields: fields, codec, parts } = plan;
    const value = Object.hasOwn(args, property) ? args[property] : undefined;
    const isSensitive = areAllSensitive || plan.sensitive;
    if (parts !== undefined && isWireObject(value)) addSensitiveValues(values, parts, value, isSensitive);
    if (!isSensitive && fields === undefined) return;
    // The job may not run in this process, or its handler may have changed its copy.
    const outputs = codec.isCustom
      ? [decodedArguments.get(args)?.[index], orUndefined(() => plan.decode(value, []))]
      : [];
    if (isSensitive || fields === undefined) {
      values.stored.add(codec === bufferCodec ? { [BUFFER_TAG]: value } : value);
      values.decoded.push(...outputs);
      return;
    }
    for (const field of markedFields(value ?? null, fields)) values.stored.add(field.value);
    const { schema } = codec;
    if (schema === undefined) return;
    const input = value === undefined ? value : schema.input.decode(value, []);
    const paths = fieldPathsIn(value as WireValue, fields);
    values.decoded.push(...outputs.map((output) => secretParts(schema.parse, input, output, paths)));
  });
}

/** Stored data has neither cycles nor getters, so it is read several times faster than by `forEachText()`. */
function forEachStoredText(value: unknown, visit: Visit): void {
  if (typeof value === 'string') return visit(value);
  if (typeof value === 'number') return visit(String(value));
  if (typeof value !== 'object' || value === null) return;
  if (Array.isArray(value)) return value.forEach((each) => forEachStoredText(each, visit));
  for (const key in value) {
    const field: unknown = value[key as keyof object];
    if (key === BUFFER_TAG && typeof field === 'string') visit({ base64: field });
    else forEachStoredText(field, visit);
  }
}

/** Visits the strings, numbers and buffers in any value of the application. */
export function forEachText(value: unknown, visit: (secret: string | Buffer) => void): void {
  for (const part of partsOf(value)) {
    if (['string', 'number', 'bigint'].includes(typeof part)) visit(String(part));
    // A proxy may throw on any check.
    else if (types.isProxy(part)) continue;
    else if (part instanceof URL) visit(part.href);
    else if (Buffer.isBuffer(part)) visit(part);
  }
}

/** Returns the texts in which stored data may quote a secret: its strings, numbers and keys, and the contents of its buffers. */
export function textsIn(value: unknown): string[] {
  if (typeof value === 'string' || typeof value === 'number') return [String(value)];
  if (typeof value !== 'object' || value === null) return [];
  if (Array.isArray(value)) return value.flatMap(textsIn);
  return Object.entries(value).flatMap(([key, field]) =>
    key === BUFFER_TAG && typeof field === 'string'
      ? [field, Buffer.from(field, 'base64').toString()]
      : [key, ...textsIn(field)],
  );
}
