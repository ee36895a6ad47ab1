import { NAME, NAME_PATTERN } from '../contract/index.js';
import { usageError } from '../module/configuration/flags.js';
import {
  COUNT,
  listOf,
  type OptionTable,
  type Settings,
  SWITCH,
  TEXT,
} from '../module/configuration/option.js';
import { WORKER_OPTIONS } from '../module/configuration/worker-options.js';

/** The flags of every command. */
export const COMMON_OPTIONS = {
  config: {
    ...TEXT,
    flag: 'config',
    takes: 'file',
    summary: 'Read connections from this JavaScript module.',
    defaultText: 'environment variables',
  },
  envFile: {
    ...TEXT,
    flag: 'env-file',
    takes: 'file',
    summary: 'Load environment variables from this file. Variables that are already set take precedence.',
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

export function pageQuery({ limit, cursor }: Settings<ReturnType<typeof pageOptions>>) {
  return { limit, ...(cursor !== undefined && { cursor }) };
}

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
