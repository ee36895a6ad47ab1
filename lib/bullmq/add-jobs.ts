import { InvalidQueueArgumentException, QueueServerException } from '../contract/index.js';
import { backoffMs, sleep } from '../internal/time.js';
import { findByOwnId, findJob, hasEnded } from './find-jobs.js';
import { IdLocks } from './id-locks.js';
import { type DeduplicationOptions, type JobsOptions, unsupported } from './job-options.js';
import { deleteJob, inParts } from './remove-jobs.js';
import { LOCK_MS, type Original, type Store } from './store.js';
import { digestOf, type StoredForm } from './stored-job.js';

/** The limits of one `pushMany()`. A character has at most three bytes. */
const MAX_JOBS = 5_000;
const MAX_SIZE = 2_000_000;
const LOCK_BACKOFF = { firstMs: 2, longestMs: 100, jitter: true };

/** An integer could be the id of a job that was imported from BullMQ. */
export function assertAddable({ jobId, deduplication, transaction }: JobsOptions): void {
  if (jobId && /^(0|-?[1-9]\d*)$/.test(jobId))
    throw new InvalidQueueArgumentException('Custom Id cannot be integers');
  if (jobId && ![1, 3].includes(jobId.split(':').length))
    throw new InvalidQueueArgumentException('Custom Id cannot contain :');
  if (deduplication && transaction !== undefined)
    throw unsupported('deduplication in a transaction', 'Use a jobId, or add the job after the commit.');
}

/** Adds the jobs of one `Queue`. A call that must look up its ids is not overtaken by later calls. */
export class Adder {
  #lookups: Promise<unknown> | null = null;
  readonly #lockedIds = new Set<string>();
  /** The latest call for each deduplication id that changes a delayed job. */
  readonly #changes = new Map<string, Promise<string>>();

  /** Returns the id of each job, or of the job that it duplicates. */
  async add(store: Store, forms: readonly StoredForm[], transaction: unknown): Promise<string[]> {
    const ids = new Map<StoredForm, string | null | undefined>();
    for (const part of partsOf(forms)) {
      // No lock is held during the wait, so two producers cannot wait for each other.
      for (let rest = part, tries = 0; rest.length > 0; tries += 1) {
        if (tries > 0) await sleep(backoffMs(tries, LOCK_BACKOFF));
        rest = await this.#addPart(store, rest, transaction, ids);
      }
    }
    return forms.map((form) => (ids.get(form) ?? form.label.id) as string);
  }

  /** Fills in `ids`, and returns the jobs whose `jobId` another call is still adding. */
  async #addPart(
    store: Store,
    part: StoredForm[],
    transaction: unknown,
    ids: Map<StoredForm, string | null | undefined>,
  ): Promise<StoredForm[]> {
    const withId = part.filter(({ label }) => label.id !== undefined);
    const locks = withId.length > 0 && transaction === undefined ? new IdLocks(store, this.#lockedIds) : null;
    try {
      const existing =
        withId.length === 0 && this.#lookups === null ? null : await this.#existing(store, withId, locks);
      const fresh =
        existing === null ? part : part.filter((form) => !existing.has(form) && !locks?.isBusy(form));
      const rule = fresh[0]?.label.opts.deduplication;
      const stored = rule
        ? [await this.#inTurn(store, fresh[0] as StoredForm, rule)]
        : await push(store, fresh, transaction);
      for (const [index, form] of fresh.entries()) ids.set(form, stored[index]);
      return withId.filter((form) => !existing?.has(form) && locks?.isBusy(form));
    } finally {
      if (locks !== null) await locks.release();
    }
  }

  /** The last call must win, but the lock of a deduplication id goes to any of its waiters. */
  async #inTurn(store: Store, form: StoredForm, rule: DeduplicationOptions): Promise<string> {
    const add = (): Promise<string> => addOnce(store, form, rule);
    if (!rule.replace && !rule.reschedule) return add();
    const id = String(rule.id);
    // In an outage, each call would otherwise wait for the timeouts of all earlier ones.
    const afterError = (error: unknown): Promise<string> => {
      if (error instanceof QueueServerException) throw error;
      return add();
    };
    const adding = this.#changes.get(id)?.then(add, afterError) ?? add();
    this.#changes.set(id, adding);
    try {
      return await adding;
    } finally {
      if (this.#changes.get(id) === adding) this.#changes.delete(id);
    }
  }

  /** A unique key is free once its job has finished, but a `jobId` is not. */
  async #existing(
    store: Store,
    forms: readonly StoredForm[],
    locks: IdLocks | null,
  ): Promise<Set<StoredForm>> {
    const lookup = Promise.resolve(locks?.take(forms)).then(() =>
      inParts(forms, async ({ label }) => (await findByOwnId(store, label.id as string)) !== null),
    );
    const turn = (this.#lookups = Promise.allSettled([this.#lookups, lookup]).then(() => undefined));
    await turn;
    if (this.#lookups === turn) this.#lookups = null;
    return new Set(await lookup);
  }
}

function partsOf(forms: readonly StoredForm[]): StoredForm[][] {
  const parts: StoredForm[][] = [];
  let size = Infinity;
  for (const form of forms) {
    const own = form.label.opts.deduplication
      ? Infinity
      : form.size + (form.options.metadata?.['bullmq']?.length ?? 0);
    const last = parts.at(-1);
    const fits = last !== undefined && last.length < MAX_JOBS && size + own <= MAX_SIZE;
    size = fits ? size + own : own;
    if (fits) last.push(form);
    else parts.push([form]);
  }
  return parts;
}

/** Returns null for a job whose `jobId` is taken. */
async function push(
  { client, browser, failedJobs }: Store,
  forms: readonly StoredForm[],
  transaction?: unknown,
) {
  const mayBePlain = browser !== null && failedJobs !== null;
  const extra = mayBePlain
    ? transaction === undefined
      ? null
      : { transaction }
    : { track: true, transaction };
  const [first] = forms as [StoredForm];
  const ids =
    forms.length === 1
      ? [await client.queue.push(first.job, extra ? { ...first.options, ...extra } : first.options)]
      : await client.queue.pushMany(forms.map(({ job, options }) => ({ job, ...options, ...extra })));
  return forms.map(({ label }, index) => (ids[index] ? (label.id ?? ids[index]) : null));
}

/** Returns the id of the job that still has a deduplication id. A worker may have crashed before it freed that. */
export async function holderOf(store: Store, original: Original | null, now: number): Promise<string | null> {
  if (original?.id === undefined) return null;
  if (original.until !== undefined) return original.until > now ? original.id : null;
  return hasEnded((await findJob(store, original.id))?.state ?? 'completed') ? null : original.id;
}

/** A job is dropped only in favour of one that is stored, so a crash can cause a duplicate but never a loss. */
async function addOnce(store: Store, form: StoredForm, rule: DeduplicationOptions): Promise<string> {
  const key = digestOf(String(rule.id));
  for (let tries = 1; ; tries += 1) {
    const view = await store.originals.read(key);
    const { value: original, now } = view;
    if ((original?.lockedUntil ?? 0) > now) {
      await sleep(backoffMs(tries, LOCK_BACKOFF));
      continue;
    }
    const until = rule.ttl && rule.ttl > 0 ? now + Math.ceil(rule.ttl) : undefined;
    const holder = await holderOf(store, original, now);
    const found = holder !== null && (rule.replace || rule.reschedule) ? await findJob(store, holder) : null;
    const delayed = found?.state === 'delayed' ? found : null;
    if (holder !== null && !(rule.replace && delayed)) {
      if (delayed)
        await store.client.queue
          .job(delayed.nativeId)
          .reschedule({ delaySeconds: form.options.delaySeconds ?? 0 });
      if (rule.extend && until && !rule.replace)
        await store.originals.update(
          key,
          (stored) => (stored?.id === holder ? { ...stored, until } : undefined),
          view,
        );
      return holder;
    }
    let isLocked = false;
    await store.originals.update(
      key,
      (stored, { record }) => {
        isLocked = record?.version === view.record?.version;
        return isLocked ? { ...stored, lockedUntil: now + LOCK_MS } : undefined;
      },
      view,
    );
    if (!isLocked) continue;
    let next: Original | null = original;
    try {
      const [id] = await push(store, [form]);
      if (!id) return form.label.id as string;
      next = {
        id,
        until: delayed && until && !rule.extend ? original?.until : until,
        delay: form.label.opts.delay,
      };
      if (delayed) await deleteJob(store, delayed);
      return id;
    } finally {
      await store.originals.update(key, () => next);
    }
  }
}
