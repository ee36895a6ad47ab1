import type { NewJob, StoreOutcome } from '../../contract/index.js';
import { RESERVED_MS } from '../../features/keys/index.js';
import { randomText, uniqueText } from '../../internal/random.js';
import { ABSENT, type Hold, type RecordView } from '../../state/index.js';
import type { Original, QueueBinding } from '../connection/queue-binding.js';
import { type JobEntry, findJob, hasEnded } from './find-jobs.js';
import type { DeduplicationOptions } from './job-options.js';
import { deleteJob } from './remove-jobs.js';
import { digestOf, type StoredForm } from './stored-job.js';

/** A job on its way into the queue. */
export interface Adding {
  readonly form: StoredForm;
  /** The job comes from the record in `QueueBinding.successors` that has this token. */
  readonly successorToken?: string | undefined;
  job?: NewJob | undefined;
  nativeId?: string | undefined;
  outcome?: StoreOutcome | undefined;
  /** The id of the job that has its deduplication id, and whether that job is running. */
  holder?: string | undefined;
  isHolderActive?: boolean;
  /** It was found after a lost reply. A separate state store has then taken back `original`, its deduplication id. */
  isConfirmed?: true;
  original?: { readonly before: string | undefined; readonly value: Original };
  /** The job that it replaces or reschedules. */
  delayed?: JobEntry | undefined;
  /** The id of the job that it has replaced, which may be a twin. */
  replaced?: string | undefined;
  /** The jobs of its part with the same deduplication, itself included. It is sent for all of them. */
  twins?: Adding[] | undefined;
}

type AddSuccessor = (key: string) => Promise<void>;

const ruleOf = ({ form }: Adding) => form.label.opts.deduplication as DeduplicationOptions;

/** Returns the id of the job that still has a deduplication id. A worker may have crashed before it freed that. */
export async function holderOf(
  binding: QueueBinding,
  { value: original, now }: RecordView<Original>,
): Promise<string | null> {
  if (original?.id === undefined) return null;
  if (original.until !== undefined) return original.until > now ? original.id : null;
  return hasEnded((await findJob(binding, original.id))?.state ?? 'completed') ? null : original.id;
}

/** Returns a test for the jobs of one part. A job needs the next part if it depends on the deduplication of an earlier one. */
export function canShareCommit(): (adding: Adding) => boolean {
  const seen = new Map<string, string | null>();
  const isAlike = (key: string, kind: string | null): boolean => {
    const earlier = seen.get(key);
    seen.set(key, kind);
    return earlier === undefined || (kind !== null && earlier === kind);
  };
  return ({ form: { label } }) => {
    const { deduplication: rule, delay } = label.opts;
    const fits = label.id === undefined || isAlike(`job:${label.id}`, rule ? null : '');
    return (
      fits &&
      (!rule || isAlike(`rule:${rule.id}`, label.id === undefined ? JSON.stringify([rule, delay]) : null))
    );
  };
}

/** Returns the jobs to send. Of those with one deduplication id the first counts, or the last if it would replace the others. */
export function withoutTwins(part: readonly Adding[]): Adding[] {
  for (const each of part) each.twins = undefined;
  const byId = Map.groupBy(part.filter(ruleOf), (each) => String(ruleOf(each).id));
  for (const twins of byId.values()) {
    const [first, last] = [twins[0], twins.at(-1)] as [Adding, Adding];
    (ruleOf(last).replace && last.form.options.delaySeconds ? last : first).twins = twins;
  }
  return part.filter((each) => each.twins ?? !ruleOf(each));
}

/**
 * Returns what must be committed with the job, or null if it is a duplicate. A job is dropped only in favour of one that is
 * stored, so a crash can cause a duplicate but never a loss.
 */
export async function takeDeduplicationId(
  binding: QueueBinding,
  adding: Adding,
  mayGuess: boolean,
): Promise<Hold[] | 'busy' | null> {
  const { form, nativeId, successorToken } = adding;
  const { id, ttl: givenTtl, replace, reschedule, extend, keepLastIfActive } = ruleOf(adding);
  const key = digestOf(String(id));
  const ttl = keepLastIfActive ? 0 : Math.max(Math.ceil(givenTtl ?? 0), 0);
  // The end of a `ttl` needs the store's time.
  const [view, successor] = await Promise.all([
    mayGuess && !ttl ? { ...ABSENT, now: Date.now() } : binding.originals.read(key),
    keepLastIfActive ? binding.successors.read(key) : ABSENT,
  ]);
  const { value: original, now } = view;
  if ((original?.lockedUntil ?? 0) > now) return 'busy';
  const holder = (await holderOf(binding, view)) ?? undefined;
  // A request that got no reply has arrived after all.
  if (view.record?.version === nativeId) adding.outcome = { status: 'applied' };
  if (adding.outcome?.status === 'applied') return null;
  // A `jobId` that is taken comes before the deduplication, and only the next try reads that.
  if (holder && mayGuess && form.label.id !== undefined) return 'busy';
  if (successorToken && (holder || successorToken !== successor.value?.token)) return null;
  const found = replace || reschedule || keepLastIfActive ? await findJob(binding, holder) : null;
  const delayed = found?.state === 'delayed' && (replace || reschedule) ? found : undefined;
  // A holder that has just ended has not seen this job's data either.
  const isHolderActive = found === null || found.state === 'active' || hasEnded(found.state);
  Object.assign(adding, { delayed, isHolderActive, holder: replace && delayed ? undefined : holder });
  if (adding.holder !== undefined) return null;
  const until = delayed && !extend ? original?.until : now + ttl;
  const next = {
    id: form.label.id ?? nativeId,
    until: ttl ? until : undefined,
    delay: form.label.opts.delay,
  };
  adding.original = { before: original?.id, value: next };
  const hold = binding.originals.holdOf(
    key,
    view,
    next,
    { ...original, lockedUntil: now + RESERVED_MS },
    nativeId,
  );
  if (successor.value === null) return [hold];
  // This job is the successor, or is newer than it.
  return [
    hold,
    { ...binding.successors.holdOf(key, successor, successor.value, successor.value), put: null },
  ];
}

/** Applies the rest of each job's rule. Returns the jobs whose `jobId` an earlier job of the part has only now freed. */
export async function afterAdding(
  binding: QueueBinding,
  part: readonly Adding[],
  addSuccessor: AddSuccessor,
): Promise<Adding[]> {
  const finish = async (sent: Adding): Promise<void> => {
    await binding.calls
      .outlast(() => applyRule(binding, sent, addSuccessor))
      .catch((error: Error) => (sent.outcome = { status: 'unknown', error }));
    const { outcome, holder = sent.nativeId, twins = [] } = sent;
    let [isStored, replaced] = [outcome?.status === 'applied', sent.delayed?.id];
    for (const twin of twins) {
      twin.nativeId ??= randomText(16, 'hex');
      if (isStored) Object.assign(twin, { outcome, replaced });
      else if (twin !== sent)
        Object.assign(twin, {
          holder,
          outcome: outcome?.status === 'applied' ? { status: 'duplicate' } : outcome,
        });
      [isStored, replaced] = [isStored && twin !== sent, twin.nativeId];
    }
  };
  await Promise.all(part.filter(({ twins }) => twins).map(finish));
  const freed = new Set<string | undefined>();
  return part.filter(({ form, outcome, replaced }) => {
    if (replaced !== undefined) freed.add(replaced);
    return outcome?.status === 'duplicate' && freed.has(form.label.id);
  });
}

async function applyRule(binding: QueueBinding, adding: Adding, addSuccessor: AddSuccessor): Promise<void> {
  const { form, outcome, holder, delayed, twins, original } = adding;
  const { id, ttl = 0, extend, replace, keepLastIfActive } = ruleOf(adding);
  const key = digestOf(String(id));
  if (adding.isConfirmed && binding.originals.client.commits.backend === null)
    await binding.originals.update(key, (stored) =>
      stored?.id === original?.before ? original?.value : undefined,
    );
  // A job that has started in the meantime is not replaced, and both run.
  if (outcome?.status === 'applied' && delayed && !(await deleteJob(binding, delayed)))
    adding.delayed = undefined;
  if (outcome?.status !== 'duplicate' || holder === undefined) return;
  if (delayed)
    await binding.client.queue
      .job(delayed.nativeId)
      .reschedule({ delaySeconds: form.options.delaySeconds ?? 0 });
  if (keepLastIfActive && adding.isHolderActive) {
    const { name, job, label } = twins?.at(-1)?.form ?? form;
    const data: unknown = label.isText ? JSON.parse(job.data as string) : job.data;
    await binding.successors.update(key, () => ({ name, data, opts: label.opts, token: uniqueText() }));
    // The holder's worker may have looked for a successor already.
    await addSuccessor(key);
  } else if (extend && ttl > 0 && !replace && !keepLastIfActive)
    await binding.originals.update(key, (stored, { now }) =>
      stored?.id === holder ? { ...stored, until: now + Math.ceil(ttl) } : undefined,
    );
}
