import { ENCRYPTED, MAX_BODY_BYTES, type WireObject, type WireValue } from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { JobDefinition } from '../job-definition.js';
import type { ArgumentPlan } from './argument-plan.js';
import { bufferCodec } from './built-in-codecs.js';
import { fieldValues } from './placeholders.js';
import { commonPart, partsOf, REDACTED, secretParts } from './schema-output.js';
import { SizeBudget } from './size-budget.js';
import { BUFFER_TAG, TAG } from './tagged-codec.js';
import { copyWireValue, isPlainObject, isWireObject } from './wire-value.js';

export { REDACTED };

/** Hiding shorter values would hide ordinary counts and flags. */
const MIN_SECRET_LENGTH = 3;

/**
 * Copies stored arguments for logs and events. An argument is replaced by `[redacted]` if it is sensitive or the class
 * does not have it. All are replaced if the class is unknown or the copy fails. Never throws.
 */
export function redactArguments(definition: JobDefinition | null, args: WireObject): Record<string, unknown> {
  try {
    return redact(definition?.args ?? [], args);
  } catch {
    return definition === null ? {} : redactArguments(null, args);
  }
}

function redact(plans: readonly ArgumentPlan[], args: WireObject): Record<string, unknown> {
  const show = (name: string): unknown => {
    const plan = plans.find(({ property }) => property === name);
    if (plan === undefined) return REDACTED;
    if (plan.sensitive) return hidden(args[name]);
    const value = withinOutput(plan, args[name] as WireValue);
    if (plan.sensitiveFields !== undefined) return redactFields(copyWireValue(value), plan.sensitiveFields);
    if (plan.parts === undefined || value === null) return copyWireValue(value);
    return isWireObject(value) ? redact(plan.parts, value) : hidden(value);
  };
  return Object.fromEntries(Object.keys(args).map((name) => [name, show(name)]));
}

/** Leaves out what the argument's schema keeps from the handler. That is everything if the schema rejects the value. */
function withinOutput({ codec, sensitiveFields }: ArgumentPlan, value: WireValue): WireValue {
  if (codec.schema === undefined) return value;
  const { input } = codec.schema;
  try {
    const common = commonPart(input.decode(value, []), codec.decode(value, []), sensitiveFields);
    return input.encode(common, new SizeBudget(MAX_BODY_BYTES), []);
  } catch {
    // The schema may only have rejected the placeholder of an encrypted field.
    return isWireObject(value) && Object.values(value).includes(ENCRYPTED) ? ENCRYPTED : hidden(value);
  }
}

/** A value that this process could not decrypt keeps its placeholder, which tells the viewer that a key is missing. */
function hidden(value: unknown): string {
  return value === ENCRYPTED ? ENCRYPTED : REDACTED;
}

/** Returns an object without the values of `fields`. Any other value is hidden entirely, because its shape is unexpected. */
export function redactFields(value: unknown, fields: readonly string[]): unknown {
  if (!isPlainObject(value)) return hidden(value);
  const show = (key: string, field: unknown): unknown =>
    fields.includes(key) ? hidden(field) : TAG.test(key) ? redactFields(field, fields) : field;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, show(key, field)]));
}

/**
 * Returns the strings and numbers in a job's sensitive arguments, as stored and as decoded, so that they can be removed from its
 * errors. If the class is unknown, every argument counts as sensitive. Never throws.
 */
export function secretsOf(definition: JobDefinition | null, args: WireObject): readonly string[] {
  try {
    const marked = definition === null ? [args] : sensitiveValues(definition.args, args);
    const decrypted: unknown = Reflect.get(args, DECRYPTED);
    const own = stringsIn(decrypted === undefined ? marked : [...marked, decrypted]);
    return added.get(args)?.concat(own) ?? own;
  } catch {
    return stringsIn([args]);
  }
}

const DECRYPTED = Symbol('kinetis-queue:decrypted');

/** What the producer has encrypted stays a secret, even if the class in this process does not mark it. */
export function withDecryptedSecrets(args: WireObject, values: readonly WireValue[]): WireObject {
  return Object.defineProperty(args, DECRYPTED, { value: values });
}

const checkedForGroups = new WeakSet<JobDefinition>();

/** Only the first grouped push of a class is checked, because finding the secrets is slow. */
export function secretGroupWarning(
  definition: JobDefinition,
  args: WireObject,
  group?: string,
): string | undefined {
  if (group === undefined || checkedForGroups.has(definition)) return undefined;
  checkedForGroups.add(definition);
  if (!secretsOf(definition, args).some((secret) => group.includes(secret))) return undefined;
  return `Job ${definition.name}: its group contains a sensitive argument, which the CLI and traces will show. Use an id or a hash as the group.`;
}

/** The secrets that each running job has come by, by its stored arguments. */
const added = new WeakMap<WireObject, readonly string[]>();

/** Adds the strings of a value, apart from those that `shown` has too. */
export function addSecrets(args: WireObject, value: unknown, shown?: unknown): void {
  const harmless = new Set(stringsIn([shown]));
  added.set(args, stringsIn([added.get(args), stringsIn([value]).filter((text) => !harmless.has(text))]));
}

function sensitiveValues(plans: readonly ArgumentPlan[], args: WireObject, all = false): readonly unknown[] {
  const values = plans.map((plan, index) => {
    const { property, sensitive, sensitiveFields, codec, parts } = plan;
    const value = Object.hasOwn(args, property) ? args[property] : undefined;
    const isSecret = all || sensitive;
    const nested = parts !== undefined && isWireObject(value) ? sensitiveValues(parts, value, isSecret) : [];
    const fields = isSecret ? null : sensitiveFields;
    if (fields === undefined) return nested;
    const outputs = codec.isCustom ? [decoded.get(args)?.[index], decodeAgain(plan, value)] : [];
    if (fields === null) return [codec === bufferCodec ? { [BUFFER_TAG]: value } : value, outputs, nested];
    const { schema } = codec;
    if (schema === undefined) return fieldValues(value, fields);
    const input = value === undefined ? value : schema.input.decode(value, []);
    const derived = outputs.map((output) => secretParts(schema.parse, input, output, fields));
    return [fieldValues(value, fields), derived];
  });
  // A summary runs this for each failed job, and flatMap() is several times slower.
  return ([] as unknown[]).concat(...values);
}

/** The arguments of each running job, by their stored form. Decoding them again would not find a generated secret. */
const decoded = new WeakMap<WireObject, readonly unknown[]>();

export function rememberDecoded(plans: readonly ArgumentPlan[], args: WireObject, values: unknown[]): void {
  if (plans.some(({ codec }) => codec.isCustom)) decoded.set(args, values);
}

/** The job may not run in this process, or its handler may have changed its copy. */
function decodeAgain(plan: ArgumentPlan, value: WireValue | undefined): unknown {
  return orUndefined(() => plan.decode(value, []));
}

function stringsIn(values: readonly unknown[]): readonly string[] {
  if (values.length === 0) return [];
  const texts = new Set<string>();
  const parts = values.some((value) => typeof value === 'object') ? partsOf(values) : values;
  for (const part of parts) for (const text of textsOf(part)) texts.add(text);
  return [...texts].filter((text) => text.length >= MIN_SECRET_LENGTH && text !== ENCRYPTED);
}

function textsOf(value: unknown): string[] {
  if (['string', 'number', 'bigint'].includes(typeof value) || value instanceof URL) return [String(value)];
  if (typeof value !== 'object' || value === null) return [];
  if (BUFFER_TAG in value && typeof value[BUFFER_TAG] === 'string')
    return textsOf(Buffer.from(value[BUFFER_TAG], 'base64'));
  // An error may contain a Buffer in any encoding.
  const encodings = ['utf8', 'hex', 'base64', 'base64url'] as const;
  return Buffer.isBuffer(value) ? encodings.map((encoding) => value.toString(encoding)) : [];
}
