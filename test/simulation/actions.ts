// What producers and operators do, through the public API.
import { inspect } from 'node:util';
import { defineJob, QueueException } from '../../lib/index.js';
import { clock, HOST, moveTo, runIn } from './clock.js';
import type { Cluster } from './cluster.js';
import type { Action, Job, Ledger } from './ledger.js';
import { isTracked, type JobPlan, type PlannedEvent } from './plan.js';
import type { Servers } from './servers.js';

export const CALLBACKS = ['onSuccess', 'onFailure', 'onFinish'];
export const SCHEDULE_RUNS = 3;
const QUEUE = { queue: 'default' };
const Elsewhere = defineJob('elsewhere', { connection: 'other' });

export const show = (value: unknown) =>
  inspect(JSON.parse(JSON.stringify(value ?? null)), { depth: null, breakLength: Infinity, compact: true });

const handleOf = ({ queue }, { job, event }: Action) =>
  queue.job(job.id, event.options?.isElsewhere && Elsewhere);
const isNative = (job: Job) => job.plan.class !== 'bullmq';
const isInBatch = (job: Job) => job.push.batch !== undefined;

/** Each has the jobs that it applies to, and its call. */
const ON_JOB = {
  cancel: [
    isNative,
    (client, action) =>
      action.job.statuses.length > 0
        ? handleOf(client, action).cancel()
        : client.admin.cancel(action.job.id, QUEUE),
  ],
  signal: [
    (job) => job.plan.steps,
    (client, action, number) => handleOf(client, action).signal('go', number),
  ],
  result: [
    isNative,
    (client, action) =>
      handleOf(client, action)
        .result({ timeoutSeconds: 0 })
        .catch((error) => error.name),
  ],
  reschedule: [
    isNative,
    ({ admin }, { job, event }) =>
      admin.reschedule(job.id, { delaySeconds: event.options?.seconds ?? 0 }, QUEUE),
  ],
  retry: [isNative, ({ admin }, { job }) => admin.failed.retry(job.id, QUEUE)],
  forget: [isNative, ({ admin }, { job }) => admin.failed.forget(job.id, QUEUE)],
  find: [
    (job) => job.plan.options.uniqueKey,
    async ({ queue }, { job }) => (await queue.find(job.plan.options.uniqueKey, QUEUE))?.id,
  ],
  'cancel-batch': [isInBatch, ({ queue }, { job }) => queue.batch(job.push.batch.id).cancel()],
  'retry-batch': [isInBatch, ({ queue }, { job }) => queue.batch(job.push.batch.id).retry()],
  remove: [
    (job) => !isNative(job),
    ({ bull }, { job }) => bull.remove(job.plan.options.jobId ?? job.id).then(Boolean),
  ],
};

const ON_QUEUE = {
  retryAll: ({ admin }) => admin.failed.retryAll(QUEUE),
  flush: ({ admin }) => admin.failed.flush(QUEUE),
  clear: ({ clearable }) => clearable.clear('default'),
  pause: ({ admin }) => admin.pause('default'),
  resume: ({ admin }) => admin.resume('default'),
  count: ({ queue }) => queue.counts('default'),
  retryJobs: ({ bull }) => bull && bull.retryJobs(),
};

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
    const job = type in ON_JOB ? target : undefined;
    if (type in ON_JOB && !(job && ON_JOB[type][0](job))) return;
    if (jobs?.length === 0 || (/pause|resume/.test(type) && ledger.settings.profile === 'broker')) return;
    if (type === 'pause')
      runIn(HOST, (options?.seconds ?? 0) * 1_000 + 100, () => this.start({ type: 'resume', by }));
    const earlier =
      options?.removesFirst && ledger.jobs.find(({ key }) => key === `jobId ${jobs[0].options.jobId}`);
    if (earlier) this.start({ type: 'remove', by }, earlier);
    void this.#perform(event, job).then(
      () => event.next && ledger.phase === 'faults' && this.start(event.next),
    );
  }

  async #perform(event: PlannedEvent, job?: Job) {
    const { ledger, cluster } = this;
    const { type, jobs, options, faults } = event;
    const process = cluster.client(event.by);
    const client = await process.ready;
    await moveTo(process);
    const action: Action = { type, event, process, job, at: clock.now, endedAt: Infinity };
    const number = ledger.actions.push(action) - 1;
    const title = `${type}(${job ?? jobs?.map(({ name }) => name).join(', ') ?? ''})`;
    for (const name of [type, options?.isElsewhere && 'other-connection'])
      if (name) ledger.tag(name, ...(job ? [job] : []));
    ledger.note(`calls ${title}${show(options ?? {}) === '{}' ? '' : ` with ${show(options)}`}`);
    this.servers.arm(process, faults);
    try {
      if (type === 'deploy') action.reply = cluster.deploy(options?.seconds);
      else
        action.reply = await (jobs
          ? this.#push(client, action)
          : (ON_QUEUE[type] ?? ON_JOB[type][1])(client, action, number));
    } catch (error) {
      if (!(error instanceof QueueException) && !process.isRetired)
        ledger.violation('internal-error', `${title} threw ${error}`);
      return ledger.note(`${title} throws ${error.name}: ${error.message.slice(0, 80)}`);
    }
    action.endedAt = clock.now;
    ledger.note(`${title} returns ${show(action.reply)}`);
    for (const each of ledger.jobs)
      if (jobs ? each.push === action : ledger.actionsOn(each, /./).includes(action))
        ledger.onMoment(each, type === 'result' ? type : 'reply');
    const pushed = jobs?.[0].awaited && ledger.withId(action.reply[0]).find(({ plan }) => isTracked(plan));
    if (pushed) this.start({ type: 'result', by: event.by }, pushed);
  }

  /** Returns the id that the caller gets for each job. */
  async #push({ queue, schedules, bull }, action: Action) {
    const { ledger, cluster } = this;
    const { type, jobs, options } = action.event;
    const entryOf = (plan: JobPlan) => {
      const { after = [], runAnyway, ...own } = plan.options;
      const Class = cluster.handlers.classes[cluster.version][plan.class ?? 'plain'];
      const planned = after.filter((name) => jobs.some((job) => job.name === name));
      ledger.expect(plan, action);
      return {
        job: Class && new Class({ name: plan.name }),
        ...own,
        ...(planned.length > 0 && { after: planned, runAnyway }),
      };
    };
    const entries = jobs.map(entryOf);
    const [{ job, ...first }, { name }] = [entries[0], jobs[0]];
    if (type === 'add') return [(await bull.add('bullmq', { name }, first)).id];
    if (type === 'push') {
      const id = await queue.push(job, first);
      // A push that a later one has overwritten in its own process is in no request.
      if (id && first.onDuplicate !== 'join') ledger.job(id, { name });
      return [id];
    }
    if (type === 'chain') return queue.chain(entries);
    if (type === 'schedule')
      return schedules.upsert(name, { ...entries[0], ...options, maxRuns: SCHEDULE_RUNS }).then(() => []);
    const callbacks = Object.fromEntries(
      CALLBACKS.map((each) => [each, entryOf({ name: `${name}.${each}`, options: {} })]),
    );
    const members =
      type === 'flow' ? Object.fromEntries(jobs.map((plan, index) => [plan.name, entries[index]])) : entries;
    const { id, ids } = await queue[type](members, { ...options, ...callbacks });
    action.batch = { id };
    return Object.values(ids);
  }
}
