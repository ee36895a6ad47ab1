import * as v from 'valibot';
import { MAX_DELAY_SECONDS, NAME, NAME_PATTERN } from '../contract/index.js';
import { must } from '../internal/options.js';
import { secondsIn } from '../internal/typed-times.js';
import { usageError } from '../module/configuration/flags.js';
import { COUNT, listOf, type OptionTable, SECRET, SWITCH, TEXT } from '../module/configuration/option.js';
import { WORKER_OPTIONS } from '../module/configuration/worker-options.js';

/** The flags of every command. */
export const COMMON_OPTIONS = {
  url: {
    ...SECRET,
    flag: 'url',
    takes: 'url',
    summary: 'The URL of the SQL, Redis or RabbitMQ server, or the name of a variable that holds it.',
    defaultText: 'environment variables',
  },
  config: {
    ...TEXT,
    flag: 'config',
    takes: 'file',
    summary: 'Read connections from this JavaScript module.',
    defaultText: 'the file that package.json names',
  },
  envFile: {
    ...TEXT,
    flag: 'env-file',
    takes: 'file',
    summary: 'Load environment variables from this file. Variables that are already set take precedence.',
    defaultText: 'the file that package.json names',
  },
  json: { ...SWITCH, flag: 'json', summary: 'Print the result as JSON.' },
} satisfies OptionTable;

export const CONNECTION = {
  ...WORKER_OPTIONS.connection,
  schema: NAME,
  takes: 'name',
  summary: 'The connection to use.',
};

export const FORCE = { ...SWITCH, flag: 'force', summary: 'Confirm the deletion, which cannot be undone.' };

export const AGE = v.pipe(
  must(
    'a positive number with the unit s, m (minutes), h or d, such as 7d',
    v.custom<string>((age) => secondsIn(age) > 0 && secondsIn(age) <= MAX_DELAY_SECONDS),
  ),
  v.transform((text) => ({ text, seconds: secondsIn(text) })),
);

/** `event` completes "jobs that …", such as "failed". */
export function olderThanOption(event: string) {
  return {
    schema: AGE,
    flag: 'older-than',
    takes: 'age',
    summary: `Delete only the jobs that ${event} longer ago than this, such as 90s, 30m, 12h or 7d.`,
    defaultText: 'any age',
  };
}

/** Describes `--older-than` after a noun, or returns an empty string without it. */
export function describeAge(event: string, age: v.InferOutput<typeof AGE> | undefined): string {
  return age === undefined ? '' : ` that ${event} more than ${age.text} ago`;
}

export const IDS = {
  ...listOf(/^[\w.:-]{1,255}$/, 'job ids'),
  flag: 'id',
  takes: 'ids',
  summary: 'Comma-separated job ids. Can be repeated.',
  repeatable: true,
};

/** The flags of a command that lists a page of `items`. */
export function pageOptions(items: string, scope = '') {
  const summary = `The maximum number of ${items} to list${scope}.`;
  return {
    limit: { ...COUNT, flag: 'limit', summary, default: 50 },
    cursor: {
      ...TEXT,
      flag: 'cursor',
      takes: 'cursor',
      summary: 'Continue from the cursor printed with the previous page.',
      defaultText: 'the first page',
    },
  };
}

export const SHOW_ARGS = {
  ...SWITCH,
  flag: 'show-args',
  summary: 'Read argument values, including sensitive ones.',
};

export const REQUIRED = 'none (required)';

export function queuesOption(defaultText: string) {
  return {
    ...listOf(NAME_PATTERN, 'queue names of 1 to 80 letters, digits, "_" or "-"'),
    flag: 'queue',
    takes: 'names',
    summary: 'Comma-separated queue names. Can be repeated.',
    defaultText,
    repeatable: true,
  };
}

export function required<Value>(flag: string, value: Value | undefined): Value {
  if (value === undefined) throw usageError(`--${flag} is required.`);
  return value;
}
