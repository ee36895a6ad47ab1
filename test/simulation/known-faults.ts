// Faults that the simulation finds and the library still has. This is the only list of them, and it must become empty.
// Their combinations still run and are counted, but only `--strict` fails for them. Delete an entry with its fix.
import type { Job, Ledger } from './ledger.js';

/** Each is `rules: tags`. It covers a violation of one of the rules whose jobs have all of the tags. `a|b` means either. */
export const KNOWN_FAULTS: Record<string, string> = {
  // `retryAllFailed()` in lib/features/keys/failed-jobs.ts takes each key twice. If a replacement arrives in between, the job is
  // not retried, and stays listed in the key's record until `RESERVED_MS` have passed. Seed 1450667750 shows it.
  'retryAll() delays a replacement by ten seconds': 'not-prompt: broker replace retried-key',
  // `NextJobs.#write()` in lib/features/keys/next-jobs.ts lets a push wait for a holder that has ended but is not settled. If that
  // holder leaves first, another push can take the key in the backend without changing the record. Seed 1322422136 shows it.
  'two pushes both follow a job that is just ending': 'holder-not-found: one-server tied-pushes',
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
  const isTied = (other: Job) =>
    other !== job &&
    other.isAccepted &&
    other.push.at <= job.push.endedAt &&
    job.push.at <= other.push.endedAt;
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
    rivals.some(isTied) &&
      rivals.some((each) => each.hasStatus && each.storedAt < job.push.at) &&
      'tied-pushes',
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
