import type { WireValue } from '../contract/index.js';
import { formatCount } from '../internal/format.js';

/** The names of a fraction's fields, in lower case. They may share a unit, as in `rowsDone` and `totalRows`. */
const DONE = /done|completed?|processed|current|finished|(?:up|down)?loaded|sent/;
const TOTAL = /total|max|^(?:out)?of$/;
const PERCENT = /^(?:progress)?(?:percent|percentage|pct)(?:done|completed?)?$/;

export interface ProgressBar {
  /** From 0 to 1. */
  readonly share: number;
  readonly label: string;
  /** The fields that the bar does not show. */
  readonly rest?: Readonly<Record<string, unknown>>;
}

/** Returns null unless a job's progress clearly says how much of its work is done. */
export function progressBarOf(value: WireValue): ProgressBar | null {
  if (typeof value === 'number') return ofNumber(value);
  if (typeof value === 'string') return ofText(value.trim());
  return typeof value === 'object' && value !== null ? ofFields(Object.entries(value)) : null;
}

/** 1 is either the first percent or the end. */
function ofNumber(value: number): ProgressBar | null {
  if (value === 1) return null;
  return ofPercent(value < 1 ? value * 100 : value);
}

function ofText(text: string): ProgressBar | null {
  if (/^\d+(\.\d+)? ?%$/.test(text)) return ofPercent(Number.parseFloat(text));
  // A leading zero suggests a date, such as 03/2030.
  const [, done, total] = /^(0|[1-9]\d*) ?(?:\/|of) ?([1-9]\d*)$/.exec(text) ?? [];
  return ofFraction(Number(done), Number(total));
}

function ofFields(entries: readonly [string, unknown][]): ProgressBar | null {
  const numbers = entries.flatMap(([key, value]) =>
    typeof value === 'number' ? { key, name: key.toLowerCase().replaceAll('_', ''), value } : [],
  );
  const withRest = (bar: ProgressBar | null, ...used: string[]): ProgressBar | null => {
    const rest = entries.filter(([key]) => !used.includes(key));
    return bar && rest.length > 0 ? { ...bar, rest: Object.fromEntries(rest) } : bar;
  };
  const percent = numbers.find(({ name }) => PERCENT.test(name));
  if (percent) return withRest(ofPercent(percent.value), percent.key);
  const totals = numbers.filter(({ name }) => TOTAL.test(name));
  const [pair, otherPair] = totals.flatMap((total) =>
    numbers.filter(({ name }) => isPartOf(name, total.name)).map((done) => ({ done, total })),
  );
  if (pair && !otherPair)
    return withRest(ofFraction(pair.done.value, pair.total.value), pair.done.key, pair.total.key);
  if (totals.length > 0) return null;
  const fraction = numbers.find(({ name }) => name === 'fraction');
  if (fraction) return withRest(ofPercent(fraction.value * 100), fraction.key);
  const plain = numbers.find(({ name }) => name === 'progress');
  return plain ? withRest(ofNumber(plain.value), plain.key) : null;
}

/** Whether two fields count the same thing, as `page` and `totalPages` do, and `page` and `totalRows` do not. */
function isPartOf(done: string, total: string): boolean {
  const singular = (unit: string): string => unit.replace(/s$/, '');
  const unit = singular(total.replace(TOTAL, ''));
  if (unit === '' && /^(value|count|step|progress)$/.test(done)) return true;
  if (total.includes('total') && singular(done) === unit) return true;
  return DONE.test(done) && singular(done.replace(DONE, '')) === unit;
}

function ofPercent(percent: number): ProgressBar | null {
  if (percent < 0 || percent > 100) return null;
  // Unfinished work must not be rounded up to 100 %.
  const shown = percent === 100 ? 100 : Math.min(Number(percent.toFixed(1)), 99.9);
  return { share: percent / 100, label: `${shown} %` };
}

function ofFraction(done: number, total: number): ProgressBar | null {
  const isValid = total > 0 && done >= 0 && done <= total;
  return isValid ? { share: done / total, label: `${formatCount(done)} of ${formatCount(total)}` } : null;
}
