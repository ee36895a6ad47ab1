import type { WireValue } from '../../contract/index.js';
import type { ArgumentPlan, JobDefinition } from '../job-definition.js';
import { copyWireValue, putOwn } from './wire-value.js';

export const REDACTED = '[redacted]';

/**
 * Stored arguments for logs and events: `[redacted]` in place of sensitive ones, of those that the class does not
 * (any longer) have, and of all when the class is unknown or redacting fails. Never throws.
 */
export function redactArguments(
  definition: JobDefinition | null,
  args: { readonly [name: string]: WireValue },
): Record<string, unknown> {
  try {
    return redactBy(definition?.args ?? [], args);
  } catch {
    return redactAll(args);
  }
}

function redactBy(
  plans: readonly ArgumentPlan[],
  args: { readonly [name: string]: WireValue },
): Record<string, unknown> {
  const open = new Map(plans.filter((plan) => !plan.sensitive).map((plan) => [plan.parameter, plan]));
  return mapArguments(args, (name) => {
    const plan = open.get(name);
    if (plan === undefined) return REDACTED;
    const value = args[name];
    if (plan.parts === undefined || value === null) return shown(value);
    return isObject(value) ? redactBy(plan.parts, value) : REDACTED;
  });
}

function isObject(value: WireValue | undefined): value is { readonly [key: string]: WireValue } {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function redactAll(args: object): Record<string, unknown> {
  try {
    return mapArguments(args, () => REDACTED);
  } catch {
    return {};
  }
}

function mapArguments(args: object, show: (name: string) => unknown): Record<string, unknown> {
  const redacted: Record<string, unknown> = {};
  for (const name of Object.keys(args)) putOwn(redacted, name, show(name));
  return redacted;
}

function shown(value: unknown): WireValue {
  const copy = copyWireValue(value);
  if (copy === undefined) throw new TypeError('not a wire value');
  return copy;
}

/** Shorter ones would take ordinary words out of every message. */
const SHORTEST_SECRET = 4;

/**
 * The texts in a job's sensitive arguments, however deep, that must not appear in what is kept of its error. Where they
 * cannot be told, as of a class that nobody lists, those in all arguments. Never throws.
 */
export function secretsOf(
  definition: JobDefinition | null,
  args: { readonly [name: string]: WireValue },
): readonly string[] {
  try {
    return textsIn(definition === null ? [args] : sensitiveValues(definition.args, args));
  } catch {
    return textsIn([args]);
  }
}

function sensitiveValues(plans: readonly ArgumentPlan[], args: object): readonly unknown[] {
  return plans.flatMap(({ parameter, sensitive, parts }) => {
    if (!Object.hasOwn(args, parameter)) return [];
    const value: unknown = Reflect.get(args, parameter);
    if (sensitive) return [value];
    return parts !== undefined && typeof value === 'object' && value !== null
      ? sensitiveValues(parts, value)
      : [];
  });
}

function textsIn(values: readonly unknown[]): readonly string[] {
  const pending = [...values];
  const texts = new Set<string>();
  while (pending.length > 0) {
    const value = pending.pop();
    if (typeof value === 'string' && value.length >= SHORTEST_SECRET) texts.add(value);
    else if (typeof value === 'object' && value !== null) {
      for (const nested of Object.values(value)) pending.push(nested);
    }
  }
  return [...texts];
}
