// An operator erases one of two tenants. The application puts a marker into every value of each job that must go.
import { clock, HOST, moveTo, sleep } from './clock.js';
import { type Action, broken, type Job, type Ledger } from './ledger.js';
import { type JobPlan, type PlannedEvent, TENANTS } from './plan.js';
import { erasableIn } from './secrets.js';

const REPEAT_MS = 2_000;
/** Only the end of another job, or an operator, removes these obstacles. */
const LASTING = ['needed', 'chained', 'undo-failed'];
const LASTING_CALLS = 4;
/** A page or the head of a job's output. Exception: an empty head stays for ten minutes, to delete a page that arrives late. */
const OUTPUT = /(?:"kind":"output","name":"|"name":"kinetis:output:(?!.*"attempts":\[\]))(\w+)/;

/** The BullMQ classes have no metadata, so their jobs have the tenant in their data. */
export const filterOf = ({ isBullMq }: { isBullMq?: true }) =>
  isBullMq ? { text: TENANTS.erased } : { metadata: { tenant: TENANTS.erased } };

const isClean = ({ type, reply }: Action) => type === 'erase' && reply?.remaining.length === 0;
const isBlocked = ({ reply }: Action) => reply?.remaining.some(({ reason }) => LASTING.includes(reason));

/** Repeats the call until nothing remains, and deals with the undos that it names. A call that hangs is overtaken. */
export async function eraseUntilGone(ledger: Ledger, event: PlannedEvent, start: (event, job?) => unknown) {
  await moveTo(HOST);
  const calls = () => ledger.actions.filter((action) => action.event.options === event.options);
  const since = calls().length;
  ledger.erasures += 1;
  for (let { by, faults } = event; ; faults = undefined) {
    start({ ...event, by, faults });
    await sleep(REPEAT_MS);
    const own = calls().slice(since);
    if (own.some(isClean) || own.filter(isBlocked).length >= LASTING_CALLS) break;
    const reply = own.at(-1)?.reply;
    if (!reply) by = `ops${100 + ledger.actions.length}`;
    for (const { id, reason } of reply?.remaining ?? [])
      for (const job of reason === 'undo-failed' ? ledger.withId(id) : [])
        if (job.owed.length > 0) start({ type: job.isUncertain ? 'forgetSteps' : 'retryUndos', by }, job);
  }
  ledger.erasures -= 1;
}

/** Whether a call had to find the jobs of a plan. A parent outside the filter can push a new child at any time. */
function covers(ledger: Ledger, call: Action, plan: JobPlan) {
  const isPushed = ({ parent, storedAt }: Job) =>
    parent && !ledger.isErasable(parent.plan)
      ? storedAt < call.at
      : parent
        ? covers(ledger, call, parent.plan)
        : ledger.pushOf(plan).endedAt < call.at;
  return ledger.isErasable(plan) && ledger.named(plan.name).every(isPushed);
}

/** When a call first said that the jobs of a plan are gone. */
const goneAt = (ledger: Ledger, plan: JobPlan) =>
  ledger.actions
    .filter((call) => isClean(call) && covers(ledger, call, plan))
    .reduce((first, { endedAt }) => Math.min(first, endedAt), Infinity);

/** Searches the servers after a clean result, and after each later write of a marker. */
export async function findErased(ledger: Ledger, dump: () => Promise<string[]>, request?: string) {
  if (!ledger.actions.some(isClean) || (request && erasableIn(request).length === 0)) return;
  const at = clock.now;
  for (const line of await dump())
    for (const job of [
      ...erasableIn(line).map((name) => ledger.named(name)[0]),
      ...ledger.withId(line.match(OUTPUT)?.[1]),
    ])
      if (job && goneAt(ledger, job.plan) <= at) ledger.traces.push({ job, at, line });
}

/** Exception: a process that is frozen for longer than its lease during an erasure, or a request that is as late, can still finish its work. */
function mayComeLate(ledger: Ledger, job: Job, time: number) {
  const [begun, gone] = [ledger.actions.find(({ type }) => type === 'erase').at, goneAt(ledger, job.plan)];
  return ledger.faults.some(
    ({ type, at, ms }) =>
      /freeze|slow|late-request/.test(type) &&
      ms >= ledger.leaseMs &&
      at < gone &&
      begun < at + ms &&
      at + ms <= time + 1_000,
  );
}

/** Exception: a parent outside the filter keeps its own error, which quotes that of its child. */
const isErrorOfParent = (ledger: Ledger, job: Job, line: string) =>
  !ledger.isErasable(job.root.plan) && line.includes('StepFailedException');

/** Exception: if a fault keeps a worker from storing the first page, the head keeps the names of the steps until its next check. */
const isHeadWithoutPages = ({ faults }: Ledger, job: Job, line: string) =>
  line.includes('"name":"kinetis:output:') &&
  faults.some(({ process }) => job.runs.some((run) => run.process === process));

export function* erasedJobsAreGone(ledger: Ledger) {
  for (const { job, at, line } of ledger.traces)
    if (
      goneAt(ledger, job.plan) <= at &&
      !mayComeLate(ledger, job, at) &&
      !isErrorOfParent(ledger, job, line) &&
      !isHeadWithoutPages(ledger, job, line)
    )
      yield broken`erased-data-stored: At ${at} ms, a server has data of the erased ${job}: ${line.slice(0, 400)}`;
  for (const { job, at } of ledger.actions.some(isClean) ? ledger.runs : [])
    if (at > goneAt(ledger, job.plan) && !mayComeLate(ledger, job, at))
      yield broken`erased-job-runs: ${job} starts after its erasure.`;
}

export function* erasuresEnd(ledger: Ledger) {
  const calls = ledger.actions.filter(({ type }) => type === 'erase');
  const last = calls.findLast(({ reply }) => reply);
  // Exception: the repair may leave a failed job, or an undo that only an operator can settle.
  const mayBeBlocked =
    last?.at < ledger.lastErasureAt || ledger.jobs.some((job) => job.isListedAsFailed || job.owed.length > 0);
  if (ledger.erasures > 0 || (last && isBlocked(last) && !mayBeBlocked))
    yield broken`erasure-stranded: erase() keeps returning ${JSON.stringify(last?.reply.remaining.map(({ id, reason }) => `${ledger.withId(id)[0] ?? id} ${reason}`))}.`;
}
