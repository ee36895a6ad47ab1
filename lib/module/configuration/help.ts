import type { Option } from './option.js';
import { WORKER_OPTIONS } from './worker-options.js';

/** What `--help` prints. */
export function workerHelp(): string {
  const options: readonly Option<unknown>[] = Object.values(WORKER_OPTIONS);
  const rows = options.flatMap((option) =>
    option.flag === null ? [] : [[usageOf(option.flag, option.takes), remarkOf(option)] as const],
  );
  rows.push(['--help', 'Show this help.']);
  const variables = options.flatMap(({ flag, variable, takes, summary, otherwise }) =>
    flag === null && variable !== null
      ? [[`${variable}=<${takes}>`, `${summary} Default: ${otherwise}.`] as const]
      : [],
  );
  const width = Math.max(...[...rows, ...variables].map(([usage]) => usage.length)) + 2;
  return [
    'Starts a worker for one queue connection. Flags override environment variables.',
    '',
    ...rows.map(([usage, remark]) => `  ${usage.padEnd(width)}${remark}`),
    '',
    'Environment variables that have no flag:',
    '',
    ...variables.map(([usage, remark]) => `  ${usage.padEnd(width)}${remark}`),
    '',
    'Exit codes:',
    '  0   Graceful shutdown, or a limit was reached.',
    '  1   Forced shutdown, or the application failed.',
    '  64  Invalid flags or configuration, or an outdated schema.',
    '  69  The server is unreachable.',
    '  70  Internal error.',
    '',
  ].join('\n');
}

/** A flag as it is written. */
export function usageOf(flag: string, takes: string | null): string {
  return takes === null ? `--${flag}` : `--${flag}=<${takes}>`;
}

function remarkOf({ summary, variable, otherwise }: Option<unknown>): string {
  const from = variable === null ? '' : ` [${variable}]`;
  return `${summary}${from} Default: ${otherwise}.`;
}
