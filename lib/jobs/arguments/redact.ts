import type { WireObject, WireValue } from '../../contract/index.js';
import type { JobDefinition } from '../job-definition.js';
import type { ArgumentPlan } from './argument-plan.js';
import { bufferCodec } from './built-in-codecs.js';
import { BUFFER_TAG, TAG } from './tagged-codec.js';
import { copyWireValue, isPlainObject, isWireObject } from './wire-value.js';

export const REDACTED = '[redacted]';

/** Removing shorter strings would remove ordinary words from every message. */
const MIN_SECRET_LENGTH = 4;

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
    if (plan === undefined || plan.sensitive) return REDACTED;
    const value = args[name];
    if (plan.sensitiveFields !== undefined) return redactFields(copyWireValue(value), plan.sensitiveFields);
    if (plan.parts === undefined || value === null) return copyWireValue(value);
    return isWireObject(value) ? redact(plan.parts, value) : REDACTED;
  };
  return Object.fromEntries(Object.keys(args).map((name) => [name, show(name)]));
}

/** Returns an object without the values of `fields`. Any other value is hidden entirely, because its shape is unexpected. */
export function redactFields(value: unknown, fields: readonly string[]): unknown {
  if (!isPlainObject(value)) return REDACTED;
  const show = (key: string, field: unknown): unknown =>
    fields.includes(key) ? REDACTED : TAG.test(key) ? redactFields(field, fields) : field;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, show(key, field)]));
}

/** Returns the values that `redactFields()` hides. */
function fieldValues(value: WireValue | undefined, fields: readonly string[]): readonly unknown[] {
  if (!isWireObject(value)) return [value];
  return Object.entries(value).flatMap(([key, field]) =>
    fields.includes(key) ? [field] : TAG.test(key) ? fieldValues(field, fields) : [],
  );
}

/**
 * Returns the strings in a job's sensitive arguments, at any depth, so that they can be removed from its errors. If the
 * class is unknown, every argument counts as sensitive. Never throws.
 */
export function secretsOf(definition: JobDefinition | null, args: WireObject): readonly string[] {
  try {
    return stringsIn(definition === null ? [args] : sensitiveValues(definition.args, args));
  } catch {
    return stringsIn([args]);
  }
}

function sensitiveValues(plans: readonly ArgumentPlan[], args: WireObject, all = false): readonly unknown[] {
  return plans.flatMap(({ property, sensitive, sensitiveFields, codec, parts }) => {
    const value = Object.hasOwn(args, property) ? args[property] : undefined;
    const isSecret = all || sensitive;
    if (!isSecret && sensitiveFields !== undefined) return fieldValues(value, sensitiveFields);
    const nested = parts !== undefined && isWireObject(value) ? sensitiveValues(parts, value, isSecret) : [];
    return isSecret ? [codec === bufferCodec ? { [BUFFER_TAG]: value } : value, ...nested] : nested;
  });
}

function stringsIn(values: readonly unknown[]): readonly string[] {
  const pending = [...values];
  const strings = new Set<string>();
  while (pending.length > 0) {
    const value = pending.pop();
    if (typeof value === 'string' && value.length >= MIN_SECRET_LENGTH) strings.add(value);
    if (typeof value !== 'object' || value === null) continue;
    for (const nested of Object.values(value)) pending.push(nested);
    if (BUFFER_TAG in value && typeof value[BUFFER_TAG] === 'string') {
      // A Buffer is stored as base64, but an error is more likely to contain it in another encoding.
      const buffer = Buffer.from(value[BUFFER_TAG], 'base64');
      pending.push(buffer.toString(), buffer.toString('hex'), buffer.toString('base64url'));
    }
  }
  return [...strings];
}
