import { describe } from '../../internal/describe.js';
import { NEST_SCHEDULE, otherDaysWarning, partsOf } from './cron-days.js';
import { offsetsOf, type TimingRule } from './timing.js';

interface Field {
  readonly unit: string;
  /** The period at whose start an increment begins again. */
  readonly period: string;
  readonly min: number;
  readonly max: number;
  /** The names of the values, from `min`. */
  readonly names?: readonly string[];
}

/** Begins the name of a scheduler of the BullMQ classes. Those compare their patterns with BullMQ 5 instead. */
export const BULLMQ_PREFIX = 'bullmq/';

const MONTHS = 'january february march april may june july august september october november december';
const WEEKDAYS = 'sunday monday tuesday wednesday thursday friday saturday';

const FIELDS: readonly Field[] = [
  { unit: 'second', period: 'minute', min: 0, max: 59 },
  { unit: 'minute', period: 'hour', min: 0, max: 59 },
  { unit: 'hour', period: 'day', min: 0, max: 23 },
  { unit: 'day', period: 'month', min: 1, max: 31 },
  { unit: 'month', period: 'year', min: 1, max: 12, names: MONTHS.split(' ') },
  { unit: 'weekday', period: 'week', min: 0, max: 6, names: WEEKDAYS.split(' ') },
];

/** Splits a pattern into its list items, each with its field. The result is empty if the number of fields is wrong. */
function fieldsOf(cron: string): { readonly field: Field; readonly items: readonly string[] }[] {
  const texts = partsOf(cron);
  if (texts.length !== 5 && texts.length !== 6) return [];
  return FIELDS.slice(-texts.length).map((field, index) => ({
    field,
    items: texts[index]?.split(',') ?? [],
  }));
}

/**
 * Rewrites what other schedulers accept and the parser does not, such as `@DAILY`, `MON, WED` and `SAT-SUN`. The result is
 * stored. A pattern that the parser accepts stays as it is, because a changed pattern restarts its schedule.
 */
export function standardPattern(cron: string): string {
  const trimmed = cron.trim();
  if (trimmed.startsWith('@')) return trimmed.toLowerCase().replace(/^@midnight$/, '@daily');
  const spaced = trimmed.replaceAll(/\s+/g, ' ');
  const standard = fieldsOf(spaced.replaceAll(/ ?([,-]) ?/g, '$1'))
    .map(({ field, items }) => standardList(items, field))
    .join(' ');
  return standard === '' || standard === spaced ? cron : standard;
}

/** Shortens whole names. A list whose items overlap, and a range that wraps around, become a list of values. */
function standardList(items: readonly string[], field: Field): string {
  const shorten = (word: string): string =>
    field.names?.includes(word.toLowerCase()) ? word.slice(0, 3) : word;
  const short = items.map((item) => item.replaceAll(/[a-z]+/gi, shorten));
  const ranges = short.map((item) => rangeOf(item, field));
  const values = ranges.flatMap((range) => range?.values ?? []);
  const distinct = [...new Set(values)];
  if (distinct.length === values.length && !ranges.some((range) => range?.wraps)) return short.join(',');
  return [...distinct, ...short.filter((_, index) => ranges[index] === null)].join(',');
}

/** Returns NaN unless the word is a number or the short name of a value. */
function numberOf(word: string | undefined, { min, names = [] }: Field): number {
  const index = names.findIndex((name) => name.slice(0, 3) === word?.toLowerCase());
  return index === -1 ? Number(word) : min + index;
}

/** Sunday is both 0 and 7, so an increment of weekdays goes on to 7. */
function highestOf({ unit, max }: Field): number {
  return unit === 'weekday' ? 7 : max;
}

/** Returns null unless the item is a valid value or a range of them. */
function rangeOf(item: string, field: Field) {
  const { min, max } = field;
  const [, first, last = first, increment = 1] =
    /^(\d+|[a-z]{3})(?:-(\d+|[a-z]{3})(?:\/([1-9]\d*))?)?$/i.exec(item) ?? [];
  const [from, to, size] = [numberOf(first, field), numberOf(last, field), max - min + 1];
  if (![from, to].every((value) => value >= min && value <= highestOf(field))) return null;
  const values = new Set<number>();
  for (let value = from; value <= (from > to ? to + size : to); value += Number(increment))
    values.add(min + ((value - min) % size));
  return { values: [...values], wraps: from > to };
}

/** A part of a valid timing that does not fire as it reads. */
export interface TimingProblem {
  readonly message: string;
  /** Otherwise its author may want what it does. */
  readonly isMistake: boolean;
}

export async function timingProblems(
  name: string,
  { cron, timeZone }: Pick<TimingRule, 'cron' | 'timeZone'>,
): Promise<TimingProblem[]> {
  const increments = fieldsOf(cron ?? '').flatMap(({ field, items }) =>
    items.flatMap((item) => incrementProblem(item, field) ?? []),
  );
  const zone = timeZone === null ? null : zoneProblem(timeZone);
  const days =
    cron === null || name.startsWith(BULLMQ_PREFIX) ? null : await otherDaysWarning(cron, NEST_SCHEDULE);
  const mistakes = [days, yearMistake(cron ?? '')].flatMap((message) =>
    message ? { message, isMistake: true } : [],
  );
  return [...increments, ...mistakes, ...(zone ? [zone] : [])];
}

/**
 * An increment is an interval only if it divides its field. With a range, the author has seen where the values end. A small
 * increment, such as 7 minutes, has one short gap among many. One above half of its field is wrong at least every second time.
 */
function incrementProblem(item: string, field: Field): TimingProblem | null {
  const { unit, period, min, max } = field;
  const [, start, end, digits] = /^([*?H]|\d+|[a-z]{3})(-\w+|\(.*\))?\/(\d+)$/i.exec(item) ?? [];
  const [increment, size] = [Number(digits), max - min + 1];
  if (digits === undefined || (increment <= size && (size % increment === 0 || end !== undefined)))
    return null;
  const values: number[] = [];
  for (let value = numberOf(start, field) || min; value <= highestOf(field); value += increment)
    values.push(value);
  const listed = values.length > 4 ? [values[0], values[1], '…', values.at(-1)] : values;
  const matches = start === 'H' ? 'starts again in' : `matches ${unit} ${listed.join(', ')} of`;
  const message =
    `"${item}" in cron does not mean every ${increment} ${unit}s. It ${matches} every ${period}. Use everySeconds for an ` +
    'even interval, or list the values if you want them.';
  return { message, isMistake: increment > size / 2 };
}

/** AWS begins with the minute and ends with the year. Its "?" stands for a day, so it is then in the wrong field. */
export function yearMistake(cron: string): string | null {
  const fields = fieldsOf(cron);
  const isShifted = fields.some(
    ({ field, items }) => ['hour', 'month'].includes(field.unit) && items[0] === '?',
  );
  if (fields.length !== 6 || !isShifted) return null;
  return (
    `cron ${describe(cron)} looks like a pattern of AWS, but the first of six fields is the second. Remove the year at its ` +
    'end, and write weekdays as names, because AWS counts them from 1. If it is not from AWS, write * instead of ?.'
  );
}

/** The three-letter names that mean what they say. */
const CLEAR_ZONES = ['UTC', 'UCT', 'GMT', 'CET', 'EET', 'MET', 'WET', 'PRC', 'ROC', 'ROK'];
/** People mean Argentina, the Atlantic, Britain and Newfoundland. `Intl` reads Egypt, Alaska, Bangladesh and New Zealand. */
const MISREAD_ZONES = ['ART', 'AST', 'BST', 'NST'];

function zoneProblem(timeZone: string): TimingProblem | null {
  const isAbbreviation = /^[a-z]{3}$/i.test(timeZone) && !CLEAR_ZONES.includes(timeZone.toUpperCase());
  if (!isAbbreviation && !/^Etc\/GMT[+-][1-9]/i.test(timeZone)) return null;
  const offsetAt = offsetsOf(timeZone);
  const year = new Date().getUTCFullYear();
  const hours = new Set([0, 6].map((month) => offsetAt(Date.UTC(year, month)) / 3_600_000));
  const offsets = [...hours].map((each) => `UTC${each < 0 ? '' : '+'}${each}`).join(' or ');
  const meaning = `${offsets}${hours.size === 1 ? ' all year' : ', by the season'}`;
  const { timeZone: place } = new Intl.DateTimeFormat('en-US', { timeZone }).resolvedOptions();
  const reason = isAbbreviation ? `It is read as ${place}.` : 'Such names have the opposite sign.';
  const message = `timeZone ${describe(timeZone)} means ${meaning}. ${reason} Name the place that you mean, as in "Europe/London".`;
  return { message, isMistake: MISREAD_ZONES.includes(timeZone.toUpperCase()) };
}
