// One run: faults, recovery, the operator's repair, and retention.
import { unlinked } from '../../lib/bullmq/running/native-handlers.js';
import { connectQueue } from '../../lib/index.js';
import { unmanagedWorkers } from '../../lib/module/worker/unmanaged-workers.js';
import { Actions } from './actions.js';
import { audit, auditHistory, auditRetention, auditStarts } from './audit.js';
import { checkAll, isUnfinished } from './checks/index.js';
import { isOpen } from './checks/jobs.js';
import { namesOf, unreadSignals } from './checks/signals.js';
import { clock, HOST, inVirtualTime, moveTo, runIn, sleep } from './clock.js';
import { Cluster } from './cluster.js';
import { auditDeletions } from './deletions.js';
import { Drill } from './drills/drill.js';
import { DRILLS } from './drills/index.js';
import { HANG_MS } from './handlers.js';
import { broken, type Job, Ledger, SHUTDOWN_MS } from './ledger.js';
import { Observer } from './observer.js';
import { readAllOutput } from './output.js';
import type { Plan, PlannedEvent } from './plan.js';
import { Servers } from './servers.js';

const RECOVERY_MS = 120_000;
const DAY_MS = 86_400_000;
/** The head of a job's output outlasts its pages by this long, to delete one that arrives late. */
const EMPTY_HEAD_MS = 600_000;
const LONGEST_FAULT_PHASE_MS = 70_000;
/** Jobs that kill their workers go on until they fail, and may have to wait for long jobs. */
const LONGEST_CRASH_PHASE_MS = 1_800_000;
/** For the planned delays, sleeps and hangs that remain when the faults stop. */
const OWN_WAITS_MS = 30_000 + HANG_MS;
const INCIDENTAL =
  /\[\{"attempts".*?\}\]|"(attempts|worker|run|writer|origin|token|wake|\w*[vV]ersion)":"?[\w-]*"?|\w*\d\w{2,}/g;

interface Options {
  showsCalls?: boolean;
  /** The stored data with which earlier runs of a story have recovered. The later phases would only repeat themselves. */
  endStates?: Set<string>;
}

export async function simulate(plan: Plan, { showsCalls = false, endStates }: Options = {}) {
  const ledger = new Ledger(plan);
  const program = DRILLS[plan.settings.scene];
  const drill = program && new Drill(ledger, plan.seed, showsCalls);
  const onError = (error) => ledger.report(broken`internal-error: Nothing caught ${error?.stack}`);
  process.on('unhandledRejection', onError).on('uncaughtException', onError);
  try {
    // Without its undefined fields, the plan is what a user would write.
    const hasEnded = await inVirtualTime(plan.seed, () =>
      drill
        ? drill.perform(program)
        : new Simulation(JSON.parse(JSON.stringify(plan)), ledger, showsCalls).run(endStates),
    );
    if (!hasEnded) ledger.report(broken`busy-loop: The run does not come to an end.`);
  } finally {
    for (const cleanUp of drill?.cleanUps ?? []) cleanUp();
    // The library remembers each running Worker, which would keep every run in memory.
    unlinked.clear();
    unmanagedWorkers.clear();
    process.off('unhandledRejection', onError).off('uncaughtException', onError);
  }
  return ledger;
}

/** Exception: `retryUndos()` can overtake the worker that lists the job as failed. If that worker then ends, the entry stays. */
function isListedAfterItsUndos(ledger: Ledger, job: Job) {
  if (!job.isListedAsFailed || job.state !== 'cancelled') return false;
  const { at } = job.failures.at(-1);
  const hasEndedSoon = ({ process }: Job['deliveries'][0]) =>
    process.killedAt >= at && process.killedAt <= at + SHUTDOWN_MS;
  return ledger.had(job, /^retryUndos$/, job.push.at, at) && job.deliveries.some(hasEndedSoon);
}

class Simulation {
  readonly #servers: Servers;
  readonly #cluster: Cluster;
  readonly #actions: Actions;
  #observer: Observer;
  #lastEventAt = 0;

  constructor(
    private readonly plan: Plan,
    private readonly ledger: Ledger,
    showsCalls: boolean,
  ) {
    this.#servers = new Servers(ledger, plan.seed, showsCalls);
    this.#cluster = new Cluster(
      ledger,
      this.#servers,
      plan.events.some(({ type, options }) => type === 'add' || options?.method),
    );
    this.#actions = new Actions(ledger, this.#servers, this.#cluster);
  }

  async run(endStates?: Set<string>) {
    const { ledger } = this;
    this.#observer = new Observer(
      ledger,
      await connectQueue(this.#servers.connectionsOf(HOST), { logger: false }),
    );
    this.#servers.onChange = (request, isToQueue) => this.#observer.read(request, isToQueue);
    ledger.tag([ledger.settings.profile ?? 'one-server', ledger.settings.scene]);
    runIn(HOST, (this.#lastEventAt = ledger.settings.backlogMs ?? 0), () => {
      this.#cluster.startWorkers();
      this.#cluster.startStrangers();
    });
    await this.#injectFaults();
    ledger.phase = 'recovery';
    ledger.note('--- The faults stop.');
    await sleep(this.#faultsEndAt - clock.now + 200);
    if (!ledger.isCalm) this.#actions.resumeAll();
    if (!(await this.#recover())) return;
    if (ledger.isCalm) await audit(ledger, this.#observer.client);
    for (const queue of ledger.queues) await auditHistory(ledger, this.#observer.client, queue);
    await auditStarts(ledger, this.#observer.client);
    await auditDeletions(ledger, this.#observer.client, this.#servers);
    const endState = endStates && (await this.#endState());
    if (endStates?.has(endState)) return;
    await this.#repair();
    if (ledger.violations.length === 0) await this.#expire();
    if (ledger.violations.length === 0) endStates?.add(endState);
  }

  /** What the jobs and the records have come to, without ids, exact times and the history of attempts. */
  async #endState() {
    const { jobs, charges, faults } = this.ledger;
    const records = (await this.#servers.storedRecords()).map(
      ({ kind, name, value, lifetime }) => `${kind} ${name} ${value}`.replaceAll(INCIDENTAL, '') + lifetime,
    );
    return JSON.stringify([
      faults.length > 0,
      jobs.map(({ name, state, isListedAsFailed, owed }) => [name, state, isListedAsFailed, owed]),
      [...charges.values()].map(({ refundedAt }) => refundedAt < Infinity),
      records.sort(),
    ]);
  }

  get #faultsEndAt() {
    return Math.max(...this.ledger.faults.map(({ at, ms }) => at + ms));
  }

  async #injectFaults() {
    const { events } = this.plan;
    this.ledger.onMoment = (job, moment, process = clock.process) => {
      const due = events.filter(
        ({ when }) =>
          when?.job === job.plan.name && when.moment === moment && (when.skip = (when.skip ?? 0) - 1) === -1,
      );
      if (this.ledger.phase !== 'faults') return 0;
      for (const event of due)
        this.#schedule(event, job, process === HOST ? job.deliveries.at(-1)?.process : process);
      return Math.max(0, ...due.map(({ type, when }) => (type !== 'fault' && when.holdMs) || 0));
    };
    for (const event of events) if (!event.when) this.#schedule(event);
    const silenceMs = this.ledger.isCalm ? 5_000 : HANG_MS;
    do await sleep(1_000);
    while (
      clock.now < LONGEST_FAULT_PHASE_MS &&
      (clock.now < this.#lastEventAt + 1_000 ||
        (clock.now < this.ledger.notedAt + silenceMs && (await this.#isBusy())))
    );
    if (this.ledger.settings.scene !== 'crashes') return;
    while (clock.now < LONGEST_CRASH_PHASE_MS && (await this.#isBusy())) await sleep(5_000);
  }

  #schedule(event: PlannedEvent, job?: Job, process?) {
    const { afterMs = 0, faults } = event;
    const start = () => {
      const { workers } = this.#cluster;
      if (this.ledger.phase !== 'faults') return;
      if (event.type !== 'fault')
        this.#actions.start(event, job?.plan.name === event.target ? job : undefined);
      else this.#servers.arm(process ?? workers[afterMs % workers.length], faults);
    };
    this.#lastEventAt = Math.max(
      this.#lastEventAt,
      clock.now + afterMs + (event.type === 'schedule' ? 15_000 : 0),
    );
    // A fault without a delay can hit the very call that marks its moment.
    if (afterMs === 0 && event.type === 'fault') start();
    else runIn(HOST, afterMs, start);
  }

  async #isBusy() {
    await this.#observer.read();
    // The event of an outcome follows the reply to its settlement.
    const settled = this.ledger.jobs.flatMap(({ ackedAt, failures }) => [ackedAt, failures.at(-1)?.at]);
    if (settled.some((at) => Math.abs(clock.now - at) < 1_000)) return true;
    return (await this.#observer.backlog()) > 0 || isUnfinished(this.ledger);
  }

  /** Waits until all is done or overdue, and checks the ledger. Returns whether all is done. */
  async #recover() {
    const { ledger } = this;
    const deadline = clock.now + RECOVERY_MS + ledger.leaseMs + OWN_WAITS_MS;
    // A crashed process can leave a timer behind, which shows only when it is due. So can a wake-up that was rejected.
    // A schedule that has skipped a run goes on for longer, with up to five seconds between its jobs.
    const mayHaveTimers = ledger.faults.length > 0 || ledger.occurred.has('schedule');
    // The sweep can hit a repair that runs only now.
    const isJustHit = () => ledger.hits && clock.now < this.#faultsEndAt + 2_000;
    const quietSeconds = ledger.occurred.has('reject') ? 18 : mayHaveTimers ? 8 : 4;
    for (
      let quiet = 0;
      quiet < quietSeconds && clock.now < deadline;
      quiet = (await this.#isBusy()) || isJustHit() ? 0 : quiet + 2
    ) {
      for (const job of ledger.jobs) {
        const latest = new Map(job.waits.map(({ step, endedAt }) => [step, endedAt]));
        const [step] =
          [...latest].find(([{ type }, endedAt]) => type === 'wait' && endedAt === Infinity) ?? [];
        if (step && job.state === 'waiting' && unreadSignals(ledger, job, step).length === 0)
          this.#actions.start({ type: 'signal', options: { name: namesOf(step)[0] } }, job);
      }
      await sleep(2_000);
    }
    await readAllOutput(ledger, this.#observer.client);
    checkAll(ledger);
    if ((await this.#observer.backlog()) > 0)
      ledger.report(broken`stranded: The queues of ${ledger.jobs} do not become empty.`);
    return clock.now < deadline;
  }

  /** Every failed job must succeed now, and every key must be free afterwards. */
  async #repair() {
    const { ledger } = this;
    Object.assign(ledger, { phase: 'repair', repairedAt: clock.now });
    const needsSteps = ({ failures }: Job) => failures.at(-1)?.error === 'JobReconstructionException';
    if (this.#cluster.version === 'old' && ledger.jobs.some(needsSteps)) {
      this.#cluster.deploy();
      await sleep(SHUTDOWN_MS + 1_000);
    }
    for (const job of ledger.jobs.filter((each) => isListedAfterItsUndos(ledger, each))) {
      this.#actions.start({ type: 'forget' }, job);
      await sleep(1_500);
    }
    // In the other runs, retention has to deal with failed jobs.
    const failed = ledger.jobs.filter(
      (job) => job.isListedAsFailed && !job.parent && (this.plan.seed % 3 > 0 || job.tags.has('has-undo')),
    );
    // Only an operator can settle the unknown effect of a child, and its ancestors start no round until then.
    for (const job of ledger.jobs.filter((each) => each.parent && each.isUncertain)) {
      if (!job.parent.ancestry.some(({ tags }) => tags.has('undo') || tags.has('undo-failed'))) continue;
      this.#actions.start({ type: 'forgetSteps' }, job);
      await sleep(1_500);
    }
    for (const job of failed) {
      const retriesAll = this.plan.seed % 5 >= 3 && ledger.queues.length === 1;
      this.#actions.start({ type: job.isBullMq ? 'retryJobs' : retriesAll ? 'retryAll' : 'retry' }, job);
      await sleep(1_500);
    }
    if ((failed.length > 0 || !ledger.isCalm) && !(await this.#recover())) return;
    const debtors = ledger.jobs.filter(({ owed }) => owed.length > 0);
    for (const job of debtors) {
      this.#actions.start({ type: 'retryUndos', options: { isLast: true } }, job);
      if (!(await this.#recover())) return;
    }
    const erasure = ledger.actions.findLast(({ type }) => type === 'erase');
    if (erasure && erasure.reply?.remaining.length !== 0) {
      ledger.lastErasureAt = clock.now;
      this.#actions.start({ type: 'erase', options: erasure.event.options });
      if (!(await this.#recover())) return;
    }
    const keys = new Set(ledger.jobs.flatMap(({ plan }) => plan.options.uniqueKey ?? []));
    for (const uniqueKey of keys)
      this.#actions.start({
        type: 'push',
        jobs: [{ name: `last-${uniqueKey}`, options: { uniqueKey } }],
        options: { isLast: true },
      });
    if (keys.size > 0) await this.#recover();
  }

  /** Killing a worker while it deletes the steps of a job would be a fault. A deep tree takes several seconds. */
  async #waitForDeletedSteps() {
    for (let seconds = 0; seconds < 60; seconds += 1) {
      const records = await this.#servers.storedRecords();
      if (!records.some(({ value }) => value.includes('"forgotten":'))) return;
      await sleep(1_000);
    }
  }

  /** Lets time pass without any process. A new worker then does what has become due. */
  async #skip(ms: number) {
    this.#cluster.killAll();
    await moveTo(HOST, ms + 1);
    this.#cluster.startWorkers(1);
    await sleep(4_000 + 200 * (this.ledger.settings.workerLagMs ?? 0));
    await this.#waitForDeletedSteps();
  }

  /** The records of a job go with its history. Those that a fault has left behind expire later. */
  async #expire() {
    const { ledger } = this;
    const startedAt = clock.now;
    const { admin, queue, schedules } = this.#observer.client;
    // Otherwise nobody cleans up, and retention has to remove the batches and the records of failed jobs.
    const isTidy = ledger.faults.every(({ type, ms }) => type === 'slow' && ms < 1_000);
    if (isTidy && ledger.keepsFailedJobs) await admin.failed.flush({ queue: 'default' });
    for (const { id, owed } of ledger.jobs) if (isTidy && owed.length > 0) await admin.steps.forget(id);
    for (const { batch, type, event } of ledger.actions) {
      // A batch that has not succeeded is kept for longer, and so are the steps of its members.
      const expiresSoon = ledger.isCalm && batch?.state === 'succeeded';
      if (isTidy && batch?.state && batch.state !== 'running' && !expiresSoon) {
        await queue.batch(batch.id).remove();
        batch.isRemoved = true;
      }
      if (type === 'schedule') await schedules.remove(event.jobs[0].name);
    }
    if (ledger.occurred.has('setLimits')) await admin.resetLimits('default');
    // A slow worker may still be deleting records, and killing it now would be a fault.
    const { workerLagMs } = ledger.settings;
    if (isTidy && workerLagMs) await sleep(200 * workerLagMs);
    if (isTidy) await this.#waitForDeletedSteps();
    // A default deadline passes within 400 days, and those of a chain add up. What they set off is gone after another 70.
    const followers = ledger.actions.map(
      ({ type, event }) => event.jobs?.filter(({ follows }) => follows || type === 'chain').length ?? 0,
    );
    const deadlineDays = 400 * (1 + Math.max(0, ...followers));
    for (const days of isTidy ? [2, deadlineDays, 70] : [deadlineDays, 70]) {
      for (const ms of [3 * 3_600_000, days * DAY_MS]) {
        await this.#skip(ms);
        if (ledger.isCalm && clock.now < DAY_MS) await auditRetention(ledger, this.#observer.client);
      }
      if (ledger.occurred.has('write')) await this.#skip(EMPTY_HEAD_MS);
      // The worker that has just started states its limits, and reports itself.
      const isOfWorker = ({ kind }) => /^(limits|monitoring):/.test(kind);
      const records = (await this.#servers.storedRecords()).filter((record) => !isOfWorker(record));
      if (records.length === 0) return;
      if (days === deadlineDays) continue;
      for (const { kind, name, value } of records) {
        const jobs = ledger.jobs.filter(({ id }) => name.includes(id) || value.includes(id));
        // Exception: as in BullMQ, a job stays unless its options remove it.
        if (jobs.some((job) => job.isBullMq)) continue;
        // The Worker that has just started reports itself and its queue.
        if (name === 'bullmq-queues' || kind === 'bullmq-worker') continue;
        // Exception: nobody knows that a broker has deleted a job, so its records and those of its batch stay longer.
        const isPurged = ({ tags, push }) => tags.has('purged') && jobs.some((job) => job.push === push);
        if (days === 2 && ledger.jobs.some(isPurged)) continue;
        // What such a job has held up until a deadline may have ended only now.
        const hasJustRun = ({ deliveries, push }) =>
          deliveries.at(-1)?.at > clock.now - DAY_MS &&
          (jobs.length === 0 || jobs.some((job) => job.push === push));
        if (ledger.occurred.has('purged') && ledger.jobs.some(hasJustRun)) continue;
        // Exception: a retry that finds its job gone leaves the key's record alone, because another retry may have won.
        const isContested = (job) =>
          ledger.had(job, /^(flush|forget)/) &&
          (ledger.had(job, /^retry/) ||
            ledger.actions.some((each) => each.type === 'retry' && each.job === job));
        if (
          days === 2 &&
          ledger.settings.profile === 'broker' &&
          name.startsWith('kinetis:key:') &&
          jobs.some(isContested)
        )
          continue;
        // Exception: a call that has left a job, or that another has overtaken, keeps the ids for the next call.
        if (days === 2 && kind.startsWith('erasure:')) continue;
        // Exception: a small record stands guard if a message of a child may be left.
        if (days === 2 && value.includes('mayReturn')) continue;
        // So does the outcome of a child whose parent has ended while it was written.
        const endOf = ({ statuses }: Job) => statuses.at(-1)?.at;
        const isLate = (job: Job) => job.parent && Math.abs(endOf(job.parent) - endOf(job)) < 1_000;
        if (days === 2 && kind === 'steps-child' && jobs.some(isLate)) continue;
        // So does one of a keyed job that a broker's clear() has cancelled, even if a worker has just dropped it.
        const isCleared = (job) => job.key && job.state === 'cancelled' && ledger.had(job, /^clear/);
        if (days === 2 && ledger.isBroker && kind === 'job-unsettled' && jobs.some(isCleared)) continue;
        if (days > 2)
          ledger.report(broken`kept-forever: The record ${kind} ${name} of [${jobs}] never goes.`);
        else if (jobs.some((job) => !isOpen(job.state) && job.storedAt < startedAt))
          ledger.report(broken`kept-too-long: The record ${kind} ${name} outlives ${jobs}.`);
      }
    }
  }
}
