/** Stands for a value that the backend cannot report. */
export const UNKNOWN = '–';

export function formatCount(count: number | null): string {
  return count === null ? UNKNOWN : count.toLocaleString('en-US');
}

export function formatJobs(count: number, state?: string): string {
  return `${formatCount(count)} ${state === undefined ? '' : `${state} `}job${count === 1 ? '' : 's'}`;
}

/** Uses the largest unit that gives a number of at least 2. */
export function formatAge(seconds: number | null): string {
  if (seconds === null) return UNKNOWN;
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 120 * 60) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3_600) return `${Math.floor(seconds / 3_600)} h`;
  return `${formatCount(Math.floor(seconds / 86_400))} d`;
}

/** Shortens an error for a cell of a table. */
export function formatErrorLine(name: string, message: string, width: number): string {
  const [line = ''] = `${name}: ${message}`.split('\n', 1);
  return line.length > width ? `${line.slice(0, width - 1)}…` : line;
}

/** Quotes a name, so that a suggested command is safe to paste. */
export function shellWord(text: string): string {
  return /^[\w.:/@-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

export function formatMs(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return UNKNOWN;
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  return ms < 10_000 ? `${(ms / 1_000).toFixed(1)} s` : formatAge(ms / 1_000);
}

export function secondsSince(time: Date): number {
  return Math.max(0, Date.now() - time.getTime()) / 1_000;
}

/** Returns "5 min ago" or "in 5 min". */
export function formatWhen(time: Date): string {
  const seconds = (time.getTime() - Date.now()) / 1_000;
  if (Math.abs(seconds) < 1) return 'just now';
  return seconds < 0 ? `${formatAge(-seconds)} ago` : `in ${formatAge(seconds)}`;
}
