// The fields that a user fills in: how they are shown, and how their values are read. An error names the field by its label.
import * as v from 'valibot';
import { DELAY_SECONDS, LIMITS_OVERRIDE, type LimitsOverride, type RateLimit } from '../contract/index.js';
import { STEP_NAME } from '../features/steps/index.js';
import { rateIn, secondsIn } from '../internal/typed-times.js';
import { type Content, markup, type Params } from './html.js';
import { Rejection } from './visit.js';

export interface Field {
  readonly name: string;
  readonly label: string;
  readonly placeholder?: string;
}

export const DELAY: Field = { name: 'delay', label: 'Run in', placeholder: 'such as 30m' };
export const SIGNAL: Field = { name: 'signal', label: 'Signal' };
export const SIGNAL_DATA: Field = { name: 'data', label: 'Data as JSON', placeholder: 'optional' };
export const CONCURRENCY: Field = { name: 'concurrency', label: 'Concurrency', placeholder: 'such as 5' };
export const RATE: Field = { name: 'rate', label: 'Rate', placeholder: 'such as 100/1m' };
export const GROUP_CONCURRENCY: Field = {
  ...CONCURRENCY,
  name: 'groupConcurrency',
  label: 'Concurrency per group',
};
export const GROUP_RATE: Field = { ...RATE, name: 'groupRate', label: 'Rate per group' };

/** Shows fields with their values. The one that `problem` is about is marked, and has the focus. */
export function inputs(fields: readonly Field[], values: Params, problem?: Rejection | null): Content {
  return fields.map(({ name, label, placeholder }) => {
    const mark = problem?.field === name && markup` aria-invalid="true" aria-describedby="problem" autofocus`;
    return markup`<label>${label}<input name="${name}" value="${values[name]}" placeholder="${placeholder}" autocomplete="off" autocapitalize="none"${mark}></label>`;
  });
}

export function problemLine(problem: Rejection | null | undefined): Content {
  return problem && markup`<p id="problem" class="problem" role="alert">${problem.message}</p>`;
}

/** `rule` continues a sentence that begins with the label. */
export function badValue({ name, label }: Field, rule: string): Rejection {
  return new Rejection(400, `"${label}" ${rule}.`, name);
}

export function delayIn(params: Params): number {
  const seconds = secondsIn(params[DELAY.name] ?? '');
  if (Number.isNaN(seconds))
    throw badValue(DELAY, 'must be a number with a unit, such as 90s, 30m, 12h or 7d');
  if (!v.is(DELAY_SECONDS, seconds)) throw badValue(DELAY, 'is too far in the future');
  return seconds;
}

export function signalNameIn(params: Params): string {
  const name = params[SIGNAL.name];
  if (name === undefined) throw badValue(SIGNAL, 'needs the name of the signal');
  if (!v.is(STEP_NAME, name))
    throw badValue(SIGNAL, 'must be a name of at most 100 bytes, without control characters');
  return name;
}

export function signalDataIn(params: Params): unknown {
  // JSON allows no non-breaking space between its values, and pasted text often has one there.
  const text = params[SIGNAL_DATA.name]?.replaceAll(/("(?:\\.|[^"\\])*"?)|\s/g, (_, string = ' ') => string);
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    throw badValue(
      SIGNAL_DATA,
      'must be empty, or valid JSON with double quotes, such as {"approved": true}',
    );
  }
}

/** Returns undefined for an empty field, and null for "none". */
function limitIn<Limit>(text: string | undefined, parse: (text: string) => Limit): Limit | null | undefined {
  if (text === undefined) return undefined;
  return text.toLowerCase() === 'none' ? null : parse(text);
}

function concurrencyIn(params: Params, field: Field): number | null | undefined {
  const concurrency = limitIn(params[field.name], (text) => (/^\d+$/.test(text) ? Number(text) : NaN));
  if (v.is(LIMITS_OVERRIDE, { concurrency })) return concurrency;
  throw badValue(field, 'must be a whole number of 1 or more, or none to lift the limit');
}

function rateLimitIn(params: Params, field: Field): RateLimit | null | undefined {
  return limitIn(params[field.name], (text) => {
    const rate = rateIn(text);
    if (rate !== undefined && v.is(LIMITS_OVERRIDE, { rate })) return rate;
    throw badValue(
      field,
      'must be 1 or more jobs per period, such as 100/1m or 5/30s, or none to lift the limit',
    );
  });
}

/** An empty field changes nothing. */
export function limitsIn(params: Params): LimitsOverride {
  const isSet = ({ name }: Field): boolean => params[name] !== undefined;
  const hasGroupLimit = [GROUP_CONCURRENCY, GROUP_RATE].some(isSet);
  if (!hasGroupLimit && ![CONCURRENCY, RATE].some(isSet))
    throw new Rejection(400, 'Fill in at least one limit.', CONCURRENCY.name);
  return {
    concurrency: concurrencyIn(params, CONCURRENCY),
    rate: rateLimitIn(params, RATE),
    perGroup: hasGroupLimit
      ? { concurrency: concurrencyIn(params, GROUP_CONCURRENCY), rate: rateLimitIn(params, GROUP_RATE) }
      : undefined,
  };
}
