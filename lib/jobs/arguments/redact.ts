import { ENCRYPTED, MAX_BODY_BYTES, type WireObject, type WireValue } from '../../contract/index.js';
import type { JobDefinition } from '../job-definition.js';
import { Secrets } from '../secrets/secrets.js';
import { hideUsualNames } from '../secrets/usual-names.js';
import type { ArgumentPlan } from './argument-plan.js';
import { fieldPathsIn, markedFields, withProducersMarks, withValuesAt } from './marked-values.js';
import { commonPart, REDACTED } from './schema-output.js';
import { SizeBudget } from './size-budget.js';
import { copyWireValue, isPlainObject, isWireObject } from './wire-value.js';

export { REDACTED };

/**
 * Copies stored arguments for logs, events and displays. A value is replaced by `[redacted]` if it is marked, has arrived
 * encrypted, has the usual name of a secret, or is no argument of the class. All are replaced if the class is unknown or the copy
 * fails. Never throws.
 */
export function redactArguments(definition: JobDefinition | null, args: WireObject): Record<string, unknown> {
  try {
    return hideUsualNames(redact(withProducersMarks(definition?.args ?? [], args), args));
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
    const paths = sensitiveFields && fieldPathsIn(value, sensitiveFields);
    const common = commonPart(input.decode(value, []), codec.decode(value, []), paths);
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
  const marked = markedFields(value as WireObject, fields);
  return withValuesAt(
    value as WireObject,
    marked.map((field) => ({ path: field.path, value: hidden(field.value) })),
  );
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
  if (Secrets.of(definition, args).foundIn(group).length === 0) return undefined;
  return `Job ${definition.name}: its group contains a sensitive argument, which the CLI and traces will show. Use an id or a hash as the group.`;
}
