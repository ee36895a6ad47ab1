// What producers and operators do, through the public API.
import { inspect } from 'node:util';
import { defineJob, QueueException } from '../../lib/index.js';
import { listHistory } from './audit.js';
import { BULLMQ_ADDS, BULLMQ_CHANGES, isAboutState } from './bullmq-calls.js';
import { clock, HOST, moveTo, runIn, sleep } from './clock.js';
import type { Cluster } from './cluster.js';
import { eraseUntilGone, filterOf } from './erasure.js';
import { type Action, broken, type Job, type Ledger } from './ledger.js';
import { followOutput, readOutput } from './output.js';
import { isTracked, type JobPlan, type PlannedEvent, SCHEDULE_RUNS, VOCABULARY } from './plan.js';
import type { Servers } from './servers.js';

export const CALLBACKS = ['onSuccess', 'onFailure', 'onFinish'];
const QUEUE = { queue: 'default' };
/** It stands for every class, and leads to the connection `other`. */
const Elsewhere = defineJob('elsewhere', { connection: 'other', aliases: VOCABULARY.jobs });

export const show = (value: unknown) =>
  inspect(JSON.parse(JSON.stringify(value ?? null)), { depth: null, breakLength: Infinity, compact: true });

/** What a call may throw without a fault. */
const REFUSALS = {
  cancel: 'QueueNotAdministrableException',
  reschedule: 'QueueNotAdministrableException',
  signal: 'UnknownJobException',
};

const KNOWS_CLASSES = new WeakSet<object>();

/** A rerun of a failed job with a new argument. It replies as a retry does, so that the same rules apply. */
async function rerun(client, cluster: Cluster, action: Action) {
  if (!KNOWS_CLASSES.has(client))
    for (const Class of Object.values(cluster.handlers.classes[cluster.version]))
      client.handle(Class, () => undefined);
  KNOWS_CLASSES.add(client);
  action.correction = `correction ${cluster.ledger.actions.indexOf(action)}`;
  try {
    await client.admin.rerun(action.job.id, { args: { data: { correction: action.correction } }, ...QUEUE });
    return 'retried';
  } catch (error) {
    if (error.code !== 'RERUN_REJECTED' && error.code !== 'UNKNOWN_JOB') throw error;
    // Exception: a fault can keep the batch from recording the failure in time. The caller is told to try again.
    if (error.reason === 'unfinished' && action.job.isMember && cluster.ledger.faults.length > 0)
      return false;
    return error.reason === 'key-taken' ? 'duplicate' : 'missing';
  }
}

/** Each gets the client, the event's options, and the job with its handles. */
const ON_JOB = {
  cancel: ({ admin, job, handle, removes, usesAdmin }) =>
    removes
      ? admin.browse.remove('default', job.id)
      : job.hasStatus && !usesAdmin
        ? handle.cancel()
        : admin.cancel(job.id, QUEUE),
  signal: ({ handle, job, action, cluster, key, name = 'go' }) => {
    action.signal = `${key ?? Math.random()}${cluster.ledger.secret('signal', job.plan)}`;
    return handle.signal(name, action.signal, key && { key });
  },
  async status({ handle, times = 1 }) {
    const reads = [];
    while (reads.length < times) {
      const at = clock.now;
      reads.push({ at, state: (await handle.status())?.state ?? null, endedAt: clock.now });
    }
    return reads;
  },
  result: ({ handle, action }) =>
    handle.result({ timeoutSeconds: 0 }).catch((error) => ((action.message = error.message), error.name)),
  output: ({ cluster, job, handle, action }) => readOutput(cluster.ledger, job, handle, action.event.options),
  reschedule: ({ admin, job, handle, usesHandle, promotes, seconds = 0 }) => {
    if (promotes) return admin.browse.promote('default', job.id);
    return usesHandle && isTracked(job.plan)
      ? handle.reschedule({ delaySeconds: seconds })
      : admin.reschedule(job.id, { delaySeconds: seconds }, QUEUE);
  },
  retry: ({ admin, job, action, corrects, client, cluster }) =>
    corrects
      ? rerun(client, cluster, action)
      : admin.failed.retry(job.id, {
          queue: job.plan.options.queue ?? 'default',
          onFailedParent: ({ id }) => (action.parents = [id]),
        }),
  retryUndos: ({ admin, job }) => admin.steps.retryUndos(job.id),
  forgetSteps: ({ admin, job }) => admin.steps.forget(job.id),
  forget: ({ admin, job }) => admin.failed.forget(job.id, QUEUE),
  find: async ({ queue, job }) => (await queue.find(job.plan.options.uniqueKey, QUEUE))?.id,
  'cancel-batch': ({ queue, job }) => queue.batch(job.push.batch.id).cancel(),
  'retry-batch': ({ queue, job }) => queue.batch(job.push.batch.id).retry(),
  'delete-batch': ({ queue, job }) => queue.batch(job.push.batch.id).remove(),
  suspend: ({ schedules, job }) => schedules.pause(job.plan.name),
  continue: ({ schedules, job }) => schedules.resume(job.plan.name),
  remove: ({ bull, job }) => bull.remove(job.plan.options.jobId ?? job.id).then(Boolean),
};

const ON_QUEUE = {
  retryAll: ({ admin, usesFilter }) =>
    usesFilter
      ? admin.failed
          .retryMatching(QUEUE)
          .then(({ changed, duplicates }) => ({ retried: changed, duplicates }))
      : admin.failed.retryAll(QUEUE),
  flush: ({ admin, usesFilter }) => admin.failed[usesFilter ? 'forgetMatching' : 'flush'](QUEUE),
  erase: ({ admin, isBullMq }) => admin.erase(filterOf({ isBullMq })),
  history: ({ admin }) => listHistory(admin, 'succeeded'),
  wipeHistory: ({ admin }) => admin.history.clear({ ...QUEUE, state: 'succeeded' }),
  clear: ({ clearable }) => clearable.clear('default'),
  pause: ({ admin }) => admin.pause('default'),
  resume: ({ admin }) => admin.resume('default'),
  pauseGroup: ({ admin, group }) => admin.pauseGroup('default', group),
  resumeGroup: ({ admin, group }) => admin.resumeGroup('default', group),
  clearGroup: ({ admin, group }) => admin.clearGroup('default', group),
  setLimits: ({ admin, concurrency }) => admin.setLimits('default', { concurrency }),
  resetLimits: ({ admin }) => admin.resetLimits('default'),
  runNow: ({ schedules, schedule }) => schedules.runNow(schedule),
  unschedule: ({ schedules, schedule }) => schedules.remove(schedule),
  count: ({ queue }) => queue.counts('default'),
  retryJobs: ({ bull }) => bull && bull.retryJobs(),
  removeAll: ({ bull }) => bull && bull.obliterate({ force: true }),
  reopen: ({ admin, cluster }) => cluster.ledger.isBroker || admin.resume('bull'),
  deploy: ({ cluster, seconds }) => cluster.deploy(seconds),
};

/** The action that ends each kind of pause. `suspend` pauses a schedule, and an interrupted `removeAll` leaves its queue paused. */
const RESUMES = { pause: 'resume', pauseGroup: 'resumeGroup', suspend: 'continue', removeAll: 'reopen' };

export class Actions {
  constructor(
    private readonly ledger: Ledger,
    private readonly servers: Servers,
    private readonly cluster: Cluster,
  ) {}

  /** Does nothing if the event does not apply, as when its job was never pushed. */
  start(event: PlannedEvent, target = this.ledger.named(event.target).at(-1)) {
    const { ledger } = this;
    const { type, by, jobs, options } = event;
    const isOnJob = type in ON_JOB || type === 'updateData';
    const job = isOnJob ? target : undefined;
    if (isOnJob && (!job || (type.endsWith('-batch') && !job.push.batch))) return;
    if (jobs?.length === 0 || (/pause|resume/.test(type) && ledger.isBroker)) return;
    if (type === 'erase')
      return void eraseUntilGone(ledger, event, (call, debtor) => this.#perform(call, debtor));
    if (type === 'output') return void followOutput(ledger, event, (call) => this.#perform(call, job));
    if (type in RESUMES && type !== 'removeAll')
      runIn(HOST, (options?.seconds ?? 0) * 1_000 + 100, () => this.#resume(event, job));
    const earlier =
      options?.removesFirst && ledger.jobs.find(({ key }) => key === `jobId ${jobs[0].options.jobId}`);
    if (earlier) this.start({ type: 'remove', by }, earlier);
    void this.#perform(event, job).then(
      () => event.next && ledger.phase === 'faults' && this.start(event.next),
    );
  }

  /** A fault may have hit the call that was to end a pause. */
  resumeAll() {
    for (const { type, event, job } of this.ledger.actions) if (type in RESUMES) this.#resume(event, job);
  }

  #resume({ type, by, options }: PlannedEvent, job?: Job) {
    this.start({ type: RESUMES[type], by, options: { group: options?.group } }, job);
  }

  async #perform(event: PlannedEvent, job?: Job) {
    const { ledger, cluster } = this;
    const { type, jobs, options, faults } = event;
    const process = cluster.client(event.by);
    const client = await process.ready;
    await moveTo(process);
    const action: Action = { type, event, process, job, at: clock.now, endedAt: Infinity };
    ledger.actions.push(action);
    const title = `${type}(${job ?? jobs?.map(({ name }) => name).join(', ') ?? ''})`;
    ledger.tag([type, options?.isElsewhere && 'other-connection', options?.open && 'open-batch'], job);
    ledger.note(`calls ${title}${show(options ?? {}) === '{}' ? '' : ` with ${show(options)}`}`);
    this.servers.arm(process, faults);
    try {
      const { queue, admin, clearable, schedules, bull } = client;
      const handle = job && queue.job(job.id, options?.isElsewhere && Elsewhere);
      const given = {
        ...options,
        client,
        queue,
        admin,
        clearable,
        schedules,
        bull,
        cluster,
        action,
        job,
        handle,
      };
      if (options?.method) action.reply = await this.#callBullMq(client, action);
      else action.reply = await (jobs ? this.#push(client, action) : (ON_QUEUE[type] ?? ON_JOB[type])(given));
    } catch (error) {
      const hasCause = error.name === REFUSALS[type] || ledger.wasHeldUp(process, action.at, clock.now, 1);
      // A fault can delay a call until its job has moved on.
      const isTooLate = options?.method && isAboutState(error) && ledger.faults.length > 0;
      if (!(error instanceof QueueException && hasCause) && !isTooLate && !process.isRetired)
        ledger.report(broken`internal-error: ${title} threw ${error}`);
      action.hasThrown = true;
      return ledger.note(`${title} throws ${error.name}: ${error.message.slice(0, 80)}`);
    }
    action.endedAt = clock.now;
    ledger.note(`${title} returns ${show(action.reply)}`);
    if (type === 'erase') runIn(HOST, 0, () => this.servers.findErased());
    for (const each of ledger.jobs)
      if (jobs ? each.push === action : ledger.concerns(action, each))
        ledger.onMoment(each, /^(result|output)$/.test(type) ? type : 'reply');
    const pushed = jobs?.[0].awaited && ledger.withId(action.reply[0]).find(({ plan }) => isTracked(plan));
    if (pushed) this.start({ type: 'result', by: event.by }, pushed);
  }

  async #callBullMq({ bull, flowProducer }, action: Action) {
    const { jobs: plans, options } = action.event;
    const given = { ...options, bull, flowProducer, job: action.job, plans, ledger: this.ledger };
    if (!plans) return BULLMQ_CHANGES[options.method](given).then(() => true);
    for (const plan of plans) this.ledger.expect(plan, action);
    const ids = await BULLMQ_ADDS[options.method](given);
    // A job that the call has dropped is in no request.
    for (const [index, id] of ids.entries())
      if (!plans[index].options.jobId) this.ledger.job(id, plans[index]);
    return ids;
  }

  /** Returns the id that the caller gets for each job. */
  async #push({ queue, schedules, bull }, action: Action) {
    const { ledger, cluster } = this;
    const { type, jobs, options } = action.event;
    const entryOf = (plan: JobPlan) => {
      const { after = [], runAnyway, ...own } = ledger.optionsOf(plan);
      const Class = cluster.handlers.classes[cluster.version][plan.class ?? 'plain'];
      const planned = after.filter((name) => jobs.some((job) => job.name === name));
      ledger.expect(plan, action);
      return {
        job: Class && new Class({ name: plan.name, pin: ledger.secretOf(plan) }),
        ...own,
        ...(planned.length > 0 && { after: planned, runAnyway }),
      };
    };
    const entries = jobs.map(entryOf);
    const [{ job, ...first }, { name }] = [entries[0], jobs[0]];
    if (type === 'add') return [(await bull.add('bullmq', ledger.dataOf(jobs[0]), first)).id];
    if (type.startsWith('push')) {
      const ids = type === 'push' ? [await queue.push(job, first)] : await queue.pushMany(entries);
      // A push that a later one has overwritten in its own process is in no request.
      for (const [index, plan] of jobs.entries())
        if (ids[index] && plan.options.onDuplicate !== 'join') ledger.job(ids[index], plan);
      runIn(HOST, 0, () => this.servers.onChange(ids.join(), false));
      return ids;
    }
    if (type === 'chain') return queue.chain(entries);
    if (type === 'schedule')
      return schedules.upsert(name, { ...entries[0], ...options, maxRuns: SCHEDULE_RUNS }).then(() => []);
    const callbacks = Object.fromEntries(
      CALLBACKS.map((each) => [each, entryOf({ name: `${name}.${each}`, options: {} })]),
    );
    const chains = [];
    for (const [index, entry] of entries.entries())
      if (jobs[index].follows && index > 0) chains.at(-1).push(entry);
      else chains.push([entry]);
    const members = chains.map((chain) => (chain.length > 1 ? { chain } : chain[0]));
    const added = options.open ? members.splice(1) : [];
    const nodes = Object.fromEntries(jobs.map((plan, index) => [plan.name, entries[index]]));
    const { openMs, ...own } = options;
    const batch = await queue[type](type === 'flow' ? nodes : members, { ...own, ...callbacks });
    if (openMs) await sleep(openMs);
    const ids = [...Object.values(batch.ids), ...(options.open ? await batch.add(added) : [])];
    if (openMs) await sleep(openMs);
    if (options.open) {
      action.sealedAt = clock.now;
      await batch.seal();
    }
    action.batch = { id: batch.id };
    return ids;
  }
}
