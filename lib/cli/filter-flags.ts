// The flags of every command that selects jobs by a filter.
import * as v from 'valibot';
import { type JobFilter, LIST_NAMES, listOptions, SEARCH_STATES } from '../api/index.js';
import { UNIQUE_KEY } from '../contract/index.js';
import { must } from '../internal/options.js';
import { boundIn, TIME_FORMS } from '../internal/typed-times.js';
import { usageError } from '../module/configuration/flags.js';
import { type OptionTable, type Settings, TEXT } from '../module/configuration/option.js';
import { withoutUndefined } from '../queue/index.js';
import { queuesOption, SHOW_ARGS } from './options.js';

const term = (flag: string, takes: string, summary: string) => ({
  ...TEXT,
  flag,
  takes,
  summary,
  defaultText: 'any',
});

const bound = (flag: 'since' | 'until', summary: string) => ({
  ...term(flag, 'time', summary),
  parse: (text: string) => boundIn(text, flag) ?? text,
  schema: must(TIME_FORMS, v.date()),
});

/** The flags of a `JobFilter`, without its queues and states. */
export const FILTER_OPTIONS = {
  name: term('name', 'name', 'Select the jobs with this name.'),
  group: term('group', 'name', 'Select the jobs of this group.'),
  worker: term('worker', 'name', 'Select the jobs whose latest run was on this worker.'),
  appVersion: term(
    'app-version',
    'version',
    'Select the jobs whose latest run was on this version of the application.',
  ),
  metadata: {
    ...term('metadata', 'key=value', 'Select the jobs with this metadata entry. Can be repeated.'),
    parse: (text: string) => [text],
    schema: v.pipe(
      v.array(v.string()),
      v.check((entries) => entries.every((entry) => /^[^=]+=/.test(entry)), 'must be written as key=value.'),
    ),
    repeatable: true,
  },
  error: term('error', 'text', 'Select the jobs whose error contains this text.'),
  signature: term('signature', 'signature', 'Select the jobs of this row of `failed summary`.'),
  text: term(
    'text',
    'text',
    'Select the jobs that have this text in their name, group, metadata or error, or with --show-args in their arguments.',
  ),
  key: { ...term('key', 'key', 'Select the jobs with this unique key.'), schema: UNIQUE_KEY },
  since: bound(
    'since',
    'Select the jobs that ended, or else were pushed, at this time or later, such as 2030-01-31, "2030-01-31 09:00" or 2h (ago). Without an offset, it is UTC.',
  ),
  until: bound('until', 'Like --since, for this time or earlier. A date covers its whole day in UTC.'),
  showArgs: SHOW_ARGS,
} satisfies OptionTable;

/** The flags of a whole `JobFilter`, for a command that covers every state. */
export const SEARCH_OPTIONS = {
  queues: queuesOption('all known queues'),
  states: {
    parse: (text: string) => text.split(','),
    schema: must(`a list of ${LIST_NAMES.join(', ')}`, v.array(v.picklist(LIST_NAMES))),
    flag: 'state',
    takes: 'states',
    summary: `Comma-separated states: ${SEARCH_STATES.join(', ')}. Or only retrying, or only parked (waiting between steps).`,
    defaultText: 'all',
  },
  ...FILTER_OPTIONS,
} satisfies OptionTable;

/** `flags` also has the other flags of the command. The filter has no undefined value, so a change accepts it. */
export function filterOf(flags: Settings<typeof FILTER_OPTIONS>): JobFilter {
  const { since, until } = flags;
  if (since && until && since > until)
    throw usageError(
      `--since must not be later than --until, but got ${since.toISOString()} and ${until.toISOString()}.`,
    );
  const names = Object.keys(FILTER_OPTIONS) as (keyof typeof FILTER_OPTIONS)[];
  const terms = Object.fromEntries(names.map((name) => [name, flags[name]]));
  const entries = flags.metadata?.map((entry) => [
    entry.slice(0, entry.indexOf('=')),
    entry.slice(entry.indexOf('=') + 1),
  ]);
  const metadata = entries && Object.fromEntries(entries);
  if (entries?.some(([key = '', value]) => metadata[key] !== value))
    throw usageError(
      '--metadata has two values for one key, and no job has both. Run the command for each value.',
    );
  return withoutUndefined({ ...terms, metadata });
}

/** Like `filterOf()`, with the queues and states. */
export function searchFilterOf({ queues, states, ...flags }: Settings<typeof SEARCH_OPTIONS>): JobFilter {
  const narrow = states?.find((state) => state === 'parked' || state === 'retrying');
  if (narrow && states?.length !== 1)
    throw usageError(`--state=${narrow} cannot be combined with other states.`);
  const lists = narrow
    ? listOptions(narrow)
    : { states: states && SEARCH_STATES.filter((state) => states.includes(state)) };
  return withoutUndefined({ ...filterOf(flags), queues, ...lists });
}
