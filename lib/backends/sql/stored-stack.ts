// The table of failed jobs has no column for the run, so it is a last line of `stack`.
import { type FailSettlement, type JobRun, parseJobRun } from '../../contract/index.js';

const RUN_LINE = '\nkinetis-run: ';

export function storedStackOf({ failure: { stack }, run }: FailSettlement): string | null {
  if (run === undefined) return stack;
  // A database in another encoding than UTF-8 would change any other character.
  const json = JSON.stringify(run).replaceAll(
    /[^ -~]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  return (stack ?? '') + RUN_LINE + json;
}

export function readStoredStack(stored: unknown): { readonly stack: string | null; readonly run?: JobRun } {
  if (typeof stored !== 'string') return { stack: null };
  const at = stored.lastIndexOf(RUN_LINE);
  const run = at < 0 ? undefined : parseJobRun(stored.slice(at + RUN_LINE.length));
  return run ? { stack: stored.slice(0, at) || null, run } : { stack: stored };
}
