import * as v from 'valibot';
import { option, parseList, parseNumber } from '../module/configuration/option.js';
import { WORKER_OPTIONS } from '../module/configuration/worker-options.js';

/** What every command takes. */
export const COMMON_OPTIONS = {
  config: option({
    flag: 'config',
    takes: 'file',
    summary: 'Read connections from this JavaScript module.',
    expected: 'the path of a file',
    otherwise: 'environment variables',
    schema: v.pipe(v.string(), v.minLength(1)),
  }),
  envFile: option({
    flag: 'env-file',
    takes: 'file',
    summary: 'Load environment variables from this file. Variables that are already set take precedence.',
    expected: 'the path of a file',
    otherwise: 'none',
    schema: v.pipe(v.string(), v.minLength(1)),
  }),
  json: option({
    flag: 'json',
    summary: 'Print the result as JSON.',
    expected: 'no value',
    fallback: false,
    otherwise: 'off',
    schema: v.boolean(),
  }),
} as const;

export const CONNECTION_OPTION = {
  connection: option({ ...WORKER_OPTIONS.connection, summary: 'The connection to use.' }),
} as const;

/** Queues that a command works on; `otherwise` says what an absent flag means. */
export function queuesOption(otherwise: string) {
  return option({
    ...WORKER_OPTIONS.queues,
    summary: 'Comma-separated queue names. Can be repeated.',
    otherwise,
    repeatable: true,
  });
}

export const FORCE_OPTION = {
  force: option({
    flag: 'force',
    summary: 'Confirm the deletion, which cannot be undone.',
    expected: 'no value',
    fallback: false,
    otherwise: 'off',
    schema: v.boolean(),
  }),
} as const;

/** A number of seconds above 0. */
export const SECONDS = {
  takes: 'seconds',
  expected: 'a number of seconds above 0',
  parse: parseNumber,
  schema: v.pipe(v.number(), v.finite(), v.gtValue(0)),
} as const;

/** An integer of 1 or more. */
export const COUNT = {
  takes: 'number',
  expected: 'an integer of 1 or more',
  parse: parseNumber,
  schema: v.pipe(v.number(), v.safeInteger(), v.minValue(1)),
} as const;

/** Ids of jobs. */
export const IDS_OPTION = {
  ids: option({
    flag: 'id',
    takes: 'ids',
    summary: 'Comma-separated job ids. Can be repeated.',
    expected: 'ids of jobs, separated by commas, each once',
    otherwise: 'none',
    repeatable: true,
    parse: parseList,
    schema: v.pipe(
      v.array(v.pipe(v.string(), v.regex(/^[\w.:-]{1,255}$/))),
      v.check((ids) => new Set(ids).size === ids.length),
    ),
  }),
} as const;
