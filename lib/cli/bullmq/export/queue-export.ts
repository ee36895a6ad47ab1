import { Job, loadJob } from '../../../bullmq/classes/job.js';
import type { QueueBase } from '../../../bullmq/classes/queue-base.js';
import { addSuccessor } from '../../../bullmq/jobs/add-jobs.js';
import { type JobEntry, entryOfBody, findJob, findNative } from '../../../bullmq/jobs/find-jobs.js';
import { countJobs } from '../../../bullmq/jobs/list-jobs.js';
import { removeJob } from '../../../bullmq/jobs/remove-jobs.js';
import { digestOf, labelOf, scheduleNameOf } from '../../../bullmq/jobs/stored-job.js';
import { reportsOf } from '../../../bullmq/running/worker-report.js';
import { cronDifferenceOf, newerCronSyntaxOf } from '../../../bullmq/schedulers/cron-difference.js';
import {
  type JobSchedulerJson,
  listSchedulers,
  removeScheduler,
} from '../../../bullmq/schedulers/schedulers.js';
import type { BrowsingBackend, StoredJob } from '../../../contract/index.js';
import { latestOf, newestPlan, Scheduler } from '../../../features/schedules/index.js';
import { claimLeftMs } from '../../../features/tracking/index.js';
import { installedVersion, isInRange } from '../../../internal/peer.js';
import { jobIn } from '../../../queue/index.js';
import { CommandRefusedException } from '../../command.js';
import type { Progress } from '../../progress.js';
import { listedPages } from '../../transfer.js';
import { storedOptionsOf } from '../import/convert.js';
import { importBullmq, isBullmq5Installed } from '../installed-bullmq.js';
import { type Counts, QueueTransfer } from '../queue-transfer.js';
import { type CopyResult, isStored } from '../transfer-tally.js';
import { type Copy, Destination, hashCommand } from './destination.js';
import { requeueExpired } from './expired-leases.js';

export class QueueExport extends QueueTransfer {
  readonly #to = new Destination(this.bull, this.isDryRun);
  readonly #browser = this.binding.browser as BrowsingBackend;
  /** The fields of a job need no other part of its queue. */
  readonly #owner = { qualifiedName: `${this.bull.prefix}:${this.bull.name}` } as QueueBase;
  /** The native ids of the jobs that go or stay with their schedulers. */
  readonly #nextJobs = new Set<string>();

  async check(): Promise<void> {
    if (this.binding.browser === null)
      throw new CommandRefusedException('This backend cannot list its jobs. Let its workers finish them.');
    await importBullmq();
    await this.#assertNoWorker();
  }

  protected async counts(): Promise<Counts> {
    const { ready, delayed, reserved, failed } = await this.#browser.count(this.binding.queue);
    const [flow = 0] = await countJobs(this.binding, ['waiting-children']);
    const { length: repeat } = await listSchedulers(this.#owner, this.binding);
    return { waiting: ready + (delayed ?? 0), active: reserved ?? 0, failed: failed ?? 0, flow, repeat };
  }

  protected async moveAll(before: Counts, progress: Progress): Promise<void> {
    const { binding, tally, context } = this;
    if (!Object.values(before).some(Boolean))
      context.terminal.note(`warning: The queue "${binding.queue}" is empty. Check --queue and --prefix.`);
    await this.#copySettings();
    if (!this.isDryRun) await requeueExpired(this.#browser, binding.queue, context.stop);
    if (!this.isDryRun) await binding.successors.forEach(binding.queue, (key) => addSuccessor(binding, key));
    for (const scheduler of await listSchedulers(this.#owner, binding)) {
      if (context.stop.aborted) return;
      await this.#checkPattern(scheduler);
      await this.#exportScheduler(scheduler);
    }
    // Delayed jobs go first, so that a job that becomes due in the meantime goes with the ready ones.
    for (const state of ['delayed', 'ready'] as const) {
      for await (const page of listedPages(this.#browser, binding.queue, state)) {
        if (context.stop.aborted || tally.total >= before.waiting) return;
        if (!this.isDryRun) await this.#assertNoWorker();
        const read = await Promise.all(page.map((job) => this.#copyOf(job)));
        const copies = read.flatMap((copy) => copy ?? []);
        const results = await this.#to.store(copies);
        await Promise.all(copies.map(({ entry }, index) => this.#finish(entry, results[index] ?? 'idInUse')));
        progress.update(tally.total);
      }
    }
  }

  /** A native worker is not listed, and shows only by the jobs that it takes. */
  async #assertNoWorker(): Promise<void> {
    const { views } = await reportsOf(this.binding).workers.list(this.binding.queue, 1);
    if (views.length > 0 || this.tally.mayRunTwice > 0)
      this.refuseWorker('A worker of this package', ' wait 30 seconds if one has crashed,');
  }

  /** The limits replace those that BullMQ still has from before the import. */
  async #copySettings(): Promise<void> {
    const { client, queue } = this.binding;
    const { paused } = await this.#browser.count(queue);
    const { concurrency, rate } = (await client.admin.limits(queue)).override ?? {};
    const copy = () =>
      this.#to.change(async (to) => {
        if (paused) await to.pause();
        if (concurrency) await to.setGlobalConcurrency(concurrency);
        if (concurrency === null) await to.removeGlobalConcurrency();
        if (rate) await to.setGlobalRateLimit(rate.max, Math.round(rate.perSeconds * 1_000));
        if (rate === null) await to.removeGlobalRateLimit();
      });
    const isNew = await this.once(paused || concurrency !== undefined || rate !== undefined ? copy : null);
    if (isNew) this.tally.limits = [...(concurrency ? ['concurrency'] : []), ...(rate ? ['rate'] : [])];
    this.tally.paused = (isNew && paused) || 'paused' in (await this.bull.hash('meta'));
  }

  /** Counts a job that cannot go, and then returns nothing. */
  async #copyOf(stored: StoredJob): Promise<(Copy & { readonly entry: JobEntry }) | void> {
    const { binding, tally } = this;
    const body = jobIn(stored)?.body;
    if (this.#nextJobs.has(stored.id)) return;
    if (body === undefined) return tally.count(stored.id, new Error('This version cannot decode it.'));
    if (body.batch ?? body.parent) return tally.leave('flow');
    const label = labelOf(body.metadata);
    if (label === null || body.steps || body.completed || body.chain[0]) return tally.leave('native');
    const entry = { ...entryOfBody(body, stored.state === 'delayed' ? 'delayed' : 'waiting') };
    if (label.scheduler && body.schedule) entry.id = `repeat:${label.scheduler.id}:${body.schedule.at}`;
    const status = entry.isTracked ? await binding.statuses.read(stored.id) : undefined;
    // The worker's claim can outlast its lease.
    if (status && claimLeftMs(status) > 0) return tally.leave('active');
    // A crash can leave such a job in its queue. Only its status keeps it from running.
    if (status?.value?.state === 'cancelled' || status?.value?.state === 'succeeded') {
      const isRemoved = this.isDryRun || (await this.#browser.removeJob(binding.queue, stored.id));
      return tally.count(entry.id, isRemoved ? 'alreadyThere' : 'empty');
    }
    const { deduplication } = label.opts;
    if (deduplication && (await binding.successors.read(digestOf(String(deduplication.id)))).value)
      return tally.count(
        entry.id,
        new Error('A job of keepLastIfActive waits for it. Let a worker finish it.'),
      );
    const job = await loadJob(this.#owner, binding, { ...entry, status });
    return { entry, job, dueAt: stored.dueAt?.getTime(), commands: await this.#deduplicationOf(job) };
  }

  async #deduplicationOf({ id, deduplicationId }: Job): Promise<Copy['commands']> {
    if (deduplicationId === undefined) return [];
    const { value, now } = await this.binding.originals.read(digestOf(String(deduplicationId)));
    if (!value || value.id !== id || (value.until ?? Infinity) <= now) return [];
    return [['SET', `de:${deduplicationId}`, id, 'NX', ...(value.until ? ['PX', value.until - now] : [])]];
  }

  async #finish(entry: JobEntry, result: CopyResult): Promise<void> {
    const { binding, tally } = this;
    if (this.isDryRun || !isStored(result) || (await removeJob(binding, entry)))
      return tally.count(entry.id, result);
    const found = await findNative(binding, entry.nativeId);
    await tally.count(entry.id, result, found ? 'changed' : 'gone', () => this.#to.withdraw(entry.id));
    // A job whose lease has expired during the export is listed as ready, but has not been requeued.
    if (found?.state === 'waiting' || found?.state === 'prioritized') tally.leave('active');
  }

  async #checkPattern({ key, pattern }: JobSchedulerJson): Promise<void> {
    if (await isBullmq5Installed())
      this.warnOfScheduler(key, newerCronSyntaxOf(pattern) ?? (await cronDifferenceOf(pattern)));
  }

  /** It does not overwrite a scheduler that the application or an earlier run has stored. */
  async #exportScheduler(scheduler: JobSchedulerJson): Promise<void> {
    const { binding, tally } = this;
    const { key, next } = scheduler;
    const name = scheduleNameOf(binding.queue, key);
    const { value: state } = await binding.connection.feature(Scheduler).records.read(name);
    if (state?.paused !== false) return tally.explain(key, 'The schedule is paused. Resume or remove it.');
    if (!isInRange(installedVersion('bullmq') ?? '6', '>=5.12'))
      return tally.explain(key, 'It needs bullmq 5.12 or later. Add it there, and remove it here.');
    // The next job may have an automatic id.
    const latest = latestOf(state);
    const entry = await findJob(binding, latest && latest.at === next ? latest.id : `repeat:${key}:${next}`);
    if (entry?.state === 'active')
      return tally.explain(key, 'A worker holds its next job. Run this again when that lease has expired.');
    const isNew = !(await this.bull.hasLiveScheduler(key));
    const replacesJob = entry !== null && (isNew || entry.state === 'delayed');
    if (replacesJob) this.#nextJobs.add(entry.nativeId);
    if (isNew && next !== undefined) {
      const [result] = await this.#to.store([
        await this.#nextRunOf(scheduler, entry, newestPlan(state).maxRuns),
      ]);
      if (result !== 'moved')
        return tally.explain(
          key,
          `Another job has the id of its next run. Remove repeat:${key}:${next} from BullMQ.`,
        );
    }
    if (!this.isDryRun) await removeScheduler(binding, key);
    if (!this.isDryRun && replacesJob && !(await removeJob(binding, entry)))
      tally.mayRunTwice += Number((await findNative(binding, entry.nativeId)) !== null);
    tally.schedulers[isNew ? 'moved' : 'alreadyThere'] += 1;
    if (replacesJob) tally.scheduled += 1;
  }

  /** An upsert would skip a run that is due and restart the `limit`, so the scheduler is written with its next job. */
  async #nextRunOf(scheduler: JobSchedulerJson, entry: JobEntry | null, maxRuns?: number): Promise<Copy> {
    const { key, name, next, iterationCount = 1, template, jobId, ...timing } = scheduler;
    const { data = {}, opts = {} } = template ?? {};
    const job =
      (entry && (await loadJob(this.#owner, this.binding, entry))) ?? new Job(this.#owner, name, data, opts);
    const count = iterationCount + (timing.limit && maxRuns ? timing.limit - maxRuns : 0);
    const [id, repeat] = [`repeat:${key}:${next}`, { ...timing, jobId, offset: undefined, count }];
    Object.assign(job, { id, repeatJobKey: key, opts: { repeat, ...job.opts, jobId: id, prevMillis: next } });
    const fields = { name, ...timing, ic: count, data: JSON.stringify(data), opts: storedOptionsOf(opts) };
    const commands = [hashCommand(`repeat:${key}`, fields), ['ZADD', 'repeat', next, key]];
    return { job, dueAt: entry ? entry.at : next, commands, hasScheduler: true };
  }
}
