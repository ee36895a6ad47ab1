import { CONNECTION_OPTIONS } from './connection-options.js';
import type { Option } from './option.js';
import { SERVER_OPTIONS } from './server-options.js';
import { WORKER_OPTIONS } from './worker-options.js';

/** The option tables of docs/configuration.md, generated so that they always match the code. */
export function optionsAsMarkdown(): string {
  return [
    '### Worker options',
    '',
    ...table(
      ['Flag', 'Variable', '`worker` option', 'Default', 'Description'],
      Object.entries(WORKER_OPTIONS).map(([key, option]: [string, Option<unknown>]) => [
        code(option.flag === null ? null : usage(option.flag, option.takes)),
        code(option.variable),
        code(option.inModule ? key : null),
        option.otherwise,
        option.summary,
      ]),
    ),
    ...variables('Connection variables', Object.values(CONNECTION_OPTIONS)),
    ...Object.values(SERVER_OPTIONS).flatMap(({ title, options }) =>
      variables(title, Object.values(options)),
    ),
  ].join('\n');
}

function variables(title: string, options: readonly Option<unknown>[]): string[] {
  const rows = options.map((option) => [code(option.variable), option.otherwise, option.summary]);
  return ['', `### ${title}`, '', ...table(['Variable', 'Default', 'Description'], rows)];
}

function usage(flag: string, takes: string | null): string {
  return takes === null ? `--${flag}` : `--${flag}=<${takes}>`;
}

function code(text: string | null): string {
  return text === null ? '' : `\`${text}\``;
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string[] {
  const line = (cells: readonly string[]) =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [line(head), line(head.map(() => '---')), ...rows.map(line)];
}
