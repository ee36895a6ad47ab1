export type HelpRow = readonly [usage: string, description: string];

export function helpColumns(rows: readonly HelpRow[]): string {
  const width = Math.max(...rows.map(([usage]) => usage.length)) + 2;
  return rows.map(([usage, description]) => `  ${usage.padEnd(width)}${description}`).join('\n');
}

export function exitCodeHelp(success: string, failure: string): string {
  return `Exit codes:\n${helpColumns([
    ['0', success],
    ['1', failure],
    ['64', 'Invalid flags or configuration, or an outdated schema.'],
    ['69', 'The server is unreachable.'],
    ['70', 'Internal error.'],
  ])}\n`;
}
