// Puts comparisons into words. Each sentence says what was counted, and none names a cause.
import { type Dimension, DIMENSIONS, MINUTE_MS, type Period } from '../../features/monitoring/index.js';
import { formatAge, formatCount, formatWhen } from '../../internal/format.js';
import { truncateText } from '../../queue/truncate.js';
import { baseOf, type Comparison, isNamed, type Selection, totalOf } from './comparison.js';

const LIST = new Intl.ListFormat('en-GB');
const PLACES: Readonly<Record<Dimension, readonly [one: string, several: string]>> = {
  name: ['of the class', 'of the classes'],
  group: ['of the group', 'of the groups'],
  worker: ['on the worker', 'on the workers'],
  version: ['on version', 'on the versions'],
};
const NOUNS = { failed: 'failures', retried: 'failed attempts', deferred: 'deferrals' };
/** A version is named if it first ran at most this long before a rise. */
const DEPLOY_MS = 5 * MINUTE_MS;

/** Joins the sentences of a message, which has no full stop at its end. */
export function sentences(...all: readonly (string | false | null | undefined)[]): string {
  return all.filter(Boolean).join('. ');
}

export function quotedList(values: readonly string[]): string {
  return LIST.format(values.map((value) => `"${truncateText(value, 130)}"`));
}

/** Such as `of the class "Sync" and on the worker "web-1"`. */
export function describePlace(...selections: readonly Selection[]): string {
  return LIST.format(
    selections.map(
      ({ dimension, values }) => `${PLACES[dimension][values.length > 1 ? 1 : 0]} ${quotedList(values)}`,
    ),
  );
}

/** The filter that leads to the jobs of a selection, if there is one. */
export function filterOf(selection: Selection | undefined): Record<string, string> {
  const [value, ...others] = selection?.values ?? [];
  if (!selection || value === undefined || others.length > 0) return {};
  return { [selection.dimension]: value };
}

export function describeSpan([first]: readonly Period[]): string {
  return `in the last ${formatAge(Math.max(1, (Date.now() - (first?.from ?? 0)) / 1_000))}`;
}

/** Says what all of some jobs have in common, if anything. */
export function describeCommon(
  jobs: readonly Partial<Record<Dimension, string | null | undefined>>[],
): string | null {
  const common = DIMENSIONS.flatMap((dimension) => {
    const value = jobs[0]?.[dimension];
    return value && isNamed(value) && jobs.every((job) => job[dimension] === value)
      ? { dimension, values: [value] }
      : [];
  });
  return common.length === 0
    ? null
    : `${jobs.length === 1 ? 'It is' : 'All are'} ${describePlace(...common)}`;
}

/** Says where the counts are concentrated, and what has changed. */
export function describeCounts(comparison: Comparison, measure: keyof typeof NOUNS): string {
  const { now, before, standouts, soleValues } = comparison;
  const count = now.total[measure];
  const all = `${formatCount(count)} ${NOUNS[measure]}`;
  const partial = standouts.filter(({ part }) => part[measure] < count);
  const whole = [...standouts.filter((each) => !partial.includes(each)), ...soleValues];
  const earlier = totalOf(before);
  return sentences(
    ...partial.map((each) => `${formatCount(each.part[measure])} of the ${all} are ${describePlace(each)}`),
    whole.length > 0 && `${count === 1 ? 'It is' : `All ${all} are`} ${describePlace(...whole)}`,
    before.length > 0 &&
      `Before that, it had ${earlier[measure] === 0 ? 'none' : formatCount(earlier[measure])} in ` +
        `${formatCount(baseOf(earlier, measure))} ${measure === 'failed' ? 'jobs' : 'runs'}`,
    describeNewVersion([...before, ...comparison.periods], comparison),
  );
}

/** Names a version that replaced or joined another just before the rate rose. */
export function describeNewVersion(
  all: readonly Period[],
  { before, periods: [rise] }: Comparison,
): string | null {
  if (before.length === 0 || rise === undefined) return null;
  const [oldest, ...later] = all.filter(({ from, version }) => from <= rise.from && version.length > 0);
  const seen = new Set(oldest?.version.map(({ value }) => value));
  let sentence = null;
  for (const { from, version } of later)
    for (const { value } of version) {
      if (!seen.has(value) && rise.from - from <= DEPLOY_MS)
        sentence = `Version ${quotedList([value])} first ran ${formatWhen(new Date(from))}`;
      seen.add(value);
    }
  return sentence;
}
