/** The calls that the messages of `erase()` and `rerun()` recommend, and what a user of the CLI does instead. */
const REPLACEMENTS = [
  ['rerun(): job', 'Job'],
  ['erase(): ', ''],
  ['Call erase()', 'Run this command'],
  ['its id as text', 'its id as --text'],
  ['admin.steps.retryUndos()', '`job undo`'],
  ['admin.steps.forget()', '`job forget-steps`'],
  ['admin.failed.retryAll()', '`failed retry --all`'],
  ['admin.failed.retry()', '`failed retry`'],
  ['Call `', 'Run `'],
] as const;

export function inCliWords(message: string): string {
  return REPLACEMENTS.reduce((text, [call, command]) => text.replaceAll(call, command), message);
}
