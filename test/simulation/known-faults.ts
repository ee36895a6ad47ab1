// Faults that the simulation finds and the library still has. This is the only list of them, and it must become empty.
// Their combinations still run and are counted, but only `--strict` fails for them. Delete an entry with its fix.
import type { Job, Ledger } from './ledger.js';

/** Each is `rules: tags`. It covers a violation of one of the rules whose jobs have all of the tags. `a|b` means either. */
export const KNOWN_FAULTS = {
  // Steps
  'A frozen worker restores a forgotten job without its journal':
    'undone-key-reused wrong-undo: undo forget|flush fault',
  'A job that has failed from two messages is stranded by a retry of the older':
    'stranded: steps|gains-steps copy retry|retryAll',
  'A retried parent replaces its child, which repeats its work':
    'charged-twice child-repeated round-before-undo: child retry|retryAll|retry-batch|copy',
  'A retried parent fails for a child whose step it had not recorded':
    'failed-without-cause: child fault retry|retryAll',
  'A parent is undone before its child has ended': 'undo-before-child: child',
  'An undo that fails or cannot be reached is dropped':
    'round-before-undo charged-twice undo-lost wrong-undo: undo-failed|bad-undo',
  'An interrupted cancellation does not wake a parked job':
    'undo-lost key-not-freed schedule-stranded: cancelled interrupted-action',
  'A step that timed out or has an invalid value is not undone': 'effect-unreported: bad-value|timeout',
  'A step that is abandoned after a cancellation is not undone': 'effect-unreported: hang cancelled',
  'A rejected wake-up loses its job': 'not-retryable undo-lost schedule-stranded: reject steps|gains-steps',
  'A frozen worker revives a job whose wake-up was rejected': 'stranded: reject freeze failed sleep|wait',
  'A signal or cancellation from another connection does not wake its job':
    'stranded batch-stranded signal-lost undo-lost key-not-freed: other-connection',
  'Crashes in different steps add up': 'failed-without-cause: crash-limit steps',
  'The counts leave out parked jobs': 'wrong-count: count sleep|wait',
  'Records of steps outlive their job': 'kept-too-long: steps|gains-steps failed|cancelled|other-connection',
  // The BullMQ classes
  'On a broker, retryJobs() misses a job that has left the history':
    'retry-ignored: broker retryJobs short-history',
  'retryJobs() brings back a job that remove() has removed': 'remove-ignored: remove retryJobs',
  'add() overtakes remove()': 'key-not-freed: bullmq remove',
};

/** What a job has been through. */
function tagsOf(ledger: Ledger, job: Job) {
  const actions = ledger.actionsOn(job, /./).filter(({ event }) => !event.jobs);
  const pushes = ledger.pushesOf(job.key).filter(({ push }) => !push.event.options?.isLast);
  const rivals = ledger.jobs.filter(({ key }) => key && key === job.key);
  const isOvertaken = ({ push, storedAt }: Job) =>
    rivals.some(
      (other) => !other.tags.has('replace') && other.storedAt > push.at && other.storedAt < storedAt,
    );
  const isInterrupted = ({ type, process, at, endedAt }) =>
    type !== 'result' && ledger.wasHeldUp(process, at, endedAt, 1_000);
  return [
    ledger.settings.profile ?? 'one-server',
    ...job.tags,
    ...actions.map(({ type }) => type),
    actions.some(isInterrupted) && 'interrupted-action',
    ledger.isDisturbed(job) && 'fault',
    rivals.some((each) => ledger.had(each, /^retry/, 0, ledger.repairedAt)) && 'retried-key',
    !job.hasStatus &&
      (job.tags.has('cancel') || pushes.some(({ replaces }) => replaces)) &&
      'untracked-removal',
    job.push.event.options?.deadlineSeconds && 'batch-deadline',
    pushes.some((each) => each.class?.endsWith('steps')) &&
      pushes.some((each) => each.class !== 'steps') &&
      'mixed-key',
    rivals.some((each) => each.plan.options.onDuplicate && isOvertaken(each)) && 'overtaken',
  ];
}

/** Sets `knownFault` on the violations that an entry describes, and on the others of their jobs, which follow from them. */
export function markKnownFaults(ledger: Ledger) {
  const faultOfTree = new Map<Job, string>();
  for (const violation of ledger.violations) {
    const relatives = ledger.jobs.filter(({ root }) => violation.jobs.some((job) => job.root === root));
    const tags = (violation.tags = new Set(relatives.flatMap((job) => tagsOf(ledger, job)).filter(Boolean)));
    const hasAny = (names: string) => names.split('|').some((name) => tags.has(name));
    const matches = (entry: string) => {
      const [rules, needed] = entry.split(': ').map((words) => words.split(' '));
      return rules.includes(violation.rule) && needed.every(hasAny);
    };
    violation.knownFault = Object.keys(KNOWN_FAULTS).find((fault) => matches(KNOWN_FAULTS[fault]));
    // A wrong count has no consequences.
    if (violation.knownFault && violation.rule !== 'wrong-count')
      for (const { root } of relatives) faultOfTree.set(root, violation.knownFault);
  }
  for (const violation of ledger.violations)
    violation.knownFault ??= violation.jobs.map(({ root }) => faultOfTree.get(root)).find(Boolean);
}
