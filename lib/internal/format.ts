import { stripVTControlCharacters } from 'node:util';

/** Stands for a value that the backend cannot report. */
export const UNKNOWN = '–';

export function formatCount(count: number | null): string {
  return count === null ? UNKNOWN : count.toLocaleString('en-US');
}

export function formatJobs(count: number, state?: string): string {
  return `${formatCount(count)} ${state === undefined ? '' : `${state} `}job${count === 1 ? '' : 's'}`;
}

/** Returns "a, b and 3 more". */
export function formatFirst(names: readonly string[], max: number): string {
  const rest = names.length - max;
  return names.slice(0, max).join(', ') + (rest > 0 ? ` and ${formatCount(rest)} more` : '');
}

/** Uses the largest unit that gives a number of at least 2. */
export function formatAge(seconds: number | null): string {
  if (seconds === null) return UNKNOWN;
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 120 * 60) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3_600) return `${Math.floor(seconds / 3_600)} h`;
  return `${formatCount(Math.floor(seconds / 86_400))} d`;
}

/** As `formatAge()`, but in words and rounded, as in "0.5 seconds" or "83 minutes". */
export function formatDuration(seconds: number): string {
  if (seconds < 120) {
    const shown = Number(seconds.toPrecision(3));
    return `${shown} second${shown === 1 ? '' : 's'}`;
  }
  if (seconds < 120 * 60) return `${Math.round(seconds / 60)} minutes`;
  if (seconds < 48 * 3_600) return `${Math.round(seconds / 360) / 10} hours`;
  return `${formatCount(Math.round(seconds / 8_640) / 10)} days`;
}

/** Separates the message of an error from those of its causes. */
export const CAUSE = '; cause: ';

/** The call, then a code frame or the arguments, then the reason. */
const PRISMA = /Invalid `([^`\n]+)` invocation(?::| in\n.*)(?:\n(?:[ →{}+?].*)?)*\n([^]+)/;
const DRIZZLE = /(?<=Failed query): [^]*(?:\nparams: |\.\.\.)[^]*/;
/** Knex and MikroORM put the query before the reason. */
const QUERY =
  /(?<=^|: )\s*(?:select [^]*?\sfrom|insert into|update \S+ set|delete from|with \S+ as|SELECT|INSERT|UPDATE|DELETE FROM|WITH)\s(?=[^]{0,200}["`(=*])/;
/** A pattern also reads a list that was cut short. Zod 3 can put the message before the path. */
const ZOD_ISSUE = /(?:"message": "(.*)",\s+)?"path": \[([^[\]]*)\](?:,\s+"message": "(.*)")?/g;
/** A first line that only introduces the next ones. */
const INTRODUCTION = /[:[{]\s*$|(?:^|: )(?:Command failed|Validation (?:failed|error)|✖)/;

/** Returns one line for an error and one for each of its causes, without queries, code frames and colors. */
export function reasonsOf(message: string): string[] {
  const parts = (message.includes('\u001B') ? stripVTControlCharacters(message) : message).split(CAUSE);
  return parts.map((part, index) => reasonOf(index < parts.length - 1 ? part.replace(DRIZZLE, '') : part));
}

function reasonOf(message: string): string {
  const queryAt = message.includes(' - ') ? message.search(QUERY) : -1;
  const text = queryAt < 0 ? message : message.slice(0, queryAt) + afterQuery(message.slice(queryAt));
  if (!text.includes('\n')) return text;
  if (PRISMA.test(text)) return oneLine(text.replace(PRISMA, ' $2 (in $1)'));
  const [first = ''] = text.trimStart().split('\n', 1);
  if (!INTRODUCTION.test(first)) return first;
  const issues = [...text.matchAll(ZOD_ISSUE)].flatMap(([whole, before, path = '', reason = before]) => {
    const field = path.match(/(?<=").+(?=")/g)?.join('.');
    if (reason === undefined || whole.includes('...')) return [];
    return (field ? `field "${field}": ` : '') + reason.replaceAll('\\"', '"');
  });
  return issues.length === 0
    ? oneLine(text)
    : first.replace(/\[$/, '') + [...new Set(issues)].sort().join('; ');
}

const afterQuery = (text: string): string =>
  text.replace(/\n - (?:detail|hint): [^]*/, '').replace(/^[^]* - /, '');
const oneLine = (text: string): string => text.replaceAll(/\n +at .*|\s+/g, ' ').trim();

/** Shortens an error for a cell of a table. Its last cause gets most of the room. */
export function formatErrorLine(name: string, message: string, width: number): string {
  const cut = (text: string, most: number): string =>
    text.length > most ? `${text.slice(0, most - 1)}…` : text;
  const reasons = reasonsOf(message);
  const line = oneLine(`${name}: ${reasons.join(CAUSE)}`);
  if (line.length <= width || reasons.length === 1) return cut(line, width);
  const last = ` ${reasons.at(-1)?.replace(/^\w+: /, '')}`;
  return cut(cut(line, Math.max(width / 4, width - last.length)) + last, width);
}

/** Quotes a name, so that a suggested command is safe to paste. */
export function shellWord(text: string): string {
  return /^[\w.:/@-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

export function formatShare(share: number): string {
  return `${Math.round(share * 100)} %`;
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
