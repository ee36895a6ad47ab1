import { InvalidQueueArgumentException, QueueServerException } from '../contract/index.js';
import { type KeyRule, Keys, RESERVED_MS } from '../features/keys/index.js';
import { type PushRequest, requestOf } from '../queue/index.js';
import { ABSENT, type Hold } from '../state/index.js';
import { type Entry, findJob, findNative, hasEnded } from './find-jobs.js';
import { type DeduplicationOptions, type JobsOptions, keepOf, unsupported } from './job-options.js';
import { deleteJob } from './remove-jobs.js';
import type { Original, Store } from './store.js';
import { digestOf, type StoredForm } from './stored-job.js';

/** The limits of one `pushMany()`. A character has at most three bytes. */
const MAX_JOBS = 5_000;
const MAX_SIZE = 2_000_000;
const LONGEST_GUESS_MS = 1_000;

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
  /** Resolves when no earlier call can be overtaken. */
  #line: Promise<unknown> | null = null;
  /** The latest call for each deduplication id that changes a delayed job. */
  readonly #changes = new Map<string, Promise<string>>();

  /** The first call for each `jobId` that is being added. Any call could win a conflict, so the others wait for it. */
  readonly #firsts = new Map<string, Promise<unknown>>();

  /** Returns the id of each job, or of the job that it duplicates. */
  async add(store: Store, forms: readonly StoredForm[], transaction: unknown): Promise<string[]> {
    const ids: string[] = [];
    for (const part of partsOf(forms)) {
      const stored = await this.#addPart(store, part, transaction);
      ids.push(...part.map(({ label }, index) => (stored[index] ?? label.id) as string));
    }
    return ids;
  }

  async #addPart(store: Store, part: StoredForm[], transaction: unknown): Promise<(string | null)[]> {
    const [first] = part as [StoredForm];
    const { deduplication } = first.label.opts;
    const earlier = this.#line;
    const isKept = async (id: string) => (await findNative(store, id)) !== null;
    const ruleOf = (turn: KeyRule['turn']): KeyRule => ({
      isKept,
      turn,
      mayGuess: earlier === null,
      holds: part.map((form) => holdsOf(store, form)),
    });
    const add = async (turn?: KeyRule['turn']) =>
      deduplication
        ? [await this.#inTurn(store, first, deduplication, ruleOf(turn))]
        : push(store, part, transaction, ruleOf(turn));
    if (earlier === null && part.every(({ label }) => label.id === undefined))
      return deduplication ? add() : push(store, part, transaction);
    // A transaction may wait for another one, whose calls must therefore not wait for it.
    if (transaction !== undefined) return add();
    let pass!: (after?: unknown) => void;
    const line = (this.#line = new Promise((resolve) => (pass = resolve)));
    const ids = part.flatMap(({ label }) => label.id ?? []);
    const rivals = ids.flatMap((id) => this.#firsts.get(id) ?? []);
    const own = ids.filter((id) => !this.#firsts.has(id));
    // A call that guesses or waits keeps its place until it knows, unless it is held up.
    const timer = earlier === null || rivals.length > 0 ? setTimeout(pass, LONGEST_GUESS_MS) : undefined;
    const adding = Promise.allSettled(rivals).then(() => add(() => (pass(earlier), line)));
    for (const id of own) this.#firsts.set(id, adding);
    try {
      return await adding;
    } finally {
      for (const id of own) this.#firsts.delete(id);
      clearTimeout(timer);
      pass(earlier);
      await line;
      if (this.#line === line) this.#line = null;
    }
  }

  /** The last call must win, but any of them may win a conflict. */
  async #inTurn(store: Store, form: StoredForm, rule: DeduplicationOptions, ofId: KeyRule): Promise<string> {
    const add = (): Promise<string> => addOnce(store, form, rule, ofId);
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
}

/**
 * A producer of version 0.3.0 relies on this lock from its lookup of a `jobId` to its push. A commit takes it for no time,
 * because in SQL only a write makes that producer wait for the commit.
 */
function holdsOf({ idLocks }: Store, { label }: StoredForm): Hold[] {
  if (label.id === undefined || keepOf(label.opts.removeOnComplete).count === 0) return [];
  return [idLocks.holdOf(digestOf(label.id), ABSENT, { lastsMs: 0 }, { lastsMs: RESERVED_MS })];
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
  { client, connection, browser, failedJobs }: Store,
  forms: readonly StoredForm[],
  transaction: unknown,
  rule?: KeyRule,
) {
  const mayBePlain = browser !== null && failedJobs !== null;
  const extra = mayBePlain
    ? transaction === undefined
      ? null
      : { transaction }
    : { track: true, transaction };
  const [first] = forms as [StoredForm];
  const entries = () => forms.map(({ job, options }) => ({ job, ...options, ...extra }));
  let ids: (string | null)[];
  if (rule !== undefined) {
    const [keys, requests] = [
      connection.feature(Keys),
      entries().map((entry) => requestOf('add()', entry, {})),
    ];
    ids =
      forms.length === 1
        ? [await keys.push(requests[0] as PushRequest, rule)]
        : await keys.pushMany(requests, rule);
  } else if (forms.length > 1) ids = await client.queue.pushMany(entries());
  else ids = [await client.queue.push(first.job, extra ? { ...first.options, ...extra } : first.options)];
  return forms.map(({ label }, index) => (ids[index] ? (label.id ?? ids[index]) : null));
}

/** Returns the id of the job that still has a deduplication id. A worker may have crashed before it freed that. */
export async function holderOf(store: Store, original: Original | null, now: number): Promise<string | null> {
  if (original?.id === undefined) return null;
  if (original.until !== undefined) return original.until > now ? original.id : null;
  return hasEnded((await findJob(store, original.id))?.state ?? 'completed') ? null : original.id;
}

/** A job is dropped only in favour of one that is stored, so a crash can cause a duplicate but never a loss. */
async function addOnce(
  store: Store,
  form: StoredForm,
  rule: DeduplicationOptions,
  ofId: KeyRule,
): Promise<string> {
  const key = digestOf(String(rule.id));
  const ttl = Math.max(Math.ceil(rule.ttl ?? 0), 0);
  let [holder, delayed] = [null as string | null, null as Entry | null];
  const take: KeyRule['take'] = async (nativeId, mayGuess) => {
    // The end of a `ttl` needs the store's time.
    const view = mayGuess && !ttl ? { ...ABSENT, now: Date.now() } : await store.originals.read(key);
    const { value: original, now } = view;
    if ((original?.lockedUntil ?? 0) > now) return 'busy';
    holder = await holderOf(store, original, now);
    const found = holder !== null && (rule.replace || rule.reschedule) ? await findJob(store, holder) : null;
    delayed = found?.state === 'delayed' ? found : null;
    if (holder !== null && !(rule.replace && delayed)) return null;
    holder = null;
    const until = delayed && !rule.extend ? original?.until : now + ttl;
    const next = {
      id: form.label.id ?? nativeId,
      until: ttl ? until : undefined,
      delay: form.label.opts.delay,
    };
    return store.originals.holdOf(key, view, next, { ...original, lockedUntil: now + RESERVED_MS }, nativeId);
  };
  const [id] = await push(store, [form], undefined, { ...ofId, take });
  if (id && delayed) await deleteJob(store, delayed);
  if (holder === null) return id ?? (form.label.id as string);
  if (delayed)
    await store.client.queue
      .job(delayed.nativeId)
      .reschedule({ delaySeconds: form.options.delaySeconds ?? 0 });
  if (rule.extend && ttl && !rule.replace)
    await store.originals.update(key, (stored, { now }) =>
      stored?.id === holder ? { ...stored, until: now + ttl } : undefined,
    );
  return holder;
}
