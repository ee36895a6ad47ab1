import {
  isRejection,
  type NewJob,
  QueueServerException,
  type StoredJob,
  type StoreOutcome,
} from '../../contract/index.js';
import {
  clashes,
  ignoreOutage,
  type JobEnd,
  jobIn,
  keyClash,
  type QueueConnection,
} from '../../queue/index.js';
import {
  type Completion,
  type JobTemplate,
  newJobOf,
  type NewRecords,
  pushPending,
  type PushTarget,
  Records,
  type Report,
  type StateView,
  staysPending,
  WithEffects,
} from '../../state/index.js';
import { expiryOf } from '../../worker/index.js';
import {
  cancelUnlessRunning,
  isFinished,
  type JobRecord,
  removeCancelled,
  type Tracker,
} from '../tracking/index.js';
import { holderOf, type Holders } from './holders.js';
import {
  advanced,
  blocked,
  canStandIn,
  contended,
  handedOver,
  hasNext,
  isContended,
  isPlacedNext,
  isSparing,
  jobIdOf,
  keepingSent,
  KEY_PREFIX,
  type KeyPlace,
  type KeyRecord,
  keyRecordType,
  type KeyView,
  knowsJob,
  type LastEnd,
  mayBeInQueue,
  nextCancelled,
  type NextJob,
  type NextTransition,
  type Offer,
  sendableAt,
  sendBegun,
  sendRefused,
  sendRenewed,
  sparing,
  UNUSED_KEY,
  withEnd,
  withNext,
  withReplacedRun,
} from './key-record.js';
import {
  awaitsRetry,
  type Clash,
  clashAmong,
  type Holder,
  isAboutToStart,
  mayStillRun,
  ownerOf,
  pushTimeOf,
  type Read,
  runOf,
  standingOf,
  type KeyRule,
  type Contenders,
  replaces,
} from './ownership.js';
import { needsPlace } from './placing.js';

const MAX_BLOCKED_KEYS = 1_000;
/** After this many tries to take a key that looks free, a job waits for the holder that it cannot see. */
const FREE_KEY_TRIES = 3;

/** What a push adds to its offer. `creates` has the job's status. */
interface OfferOptions extends Pick<NewRecords, 'creates'> {
  readonly read?: Read;
  /** The key's record, as the push has just read it. */
  readonly known?: KeyView | undefined;
  readonly isKept?: KeyRule['isKept'] | undefined;
}

/** `duplicate` names the job that has the key, or will have it. */
export type KeyOutcome = StoreOutcome & { readonly holder?: Holder };

/** Applies a transition if the record still has the same next job. Returns that job as it was before, or else null. See `canStandIn()`. */
type UpdateNext = (
  transition: NextTransition,
  mayStandIn?: boolean,
) => Promise<{ next: NextJob; now: number } | null>;

/** What keeps the next job from being pushed. */
type Readiness = 'free' | 'blocked' | 'cancelled' | 'pushed' | { readonly clash: Clash };

interface Advance {
  readonly report?: Report | undefined;
  readonly tries?: number;
  /** The caller has just seen the key free in the backend. If a job has taken it since, the backend rejects the next job. */
  readonly isSeenFree?: boolean;
}

/** The time of a push in this process. No two are the same. */
export function producerMs(): number {
  return (lastProducerMs = Math.max(Date.now(), lastProducerMs + 0.001));
}

let lastProducerMs = 0;

/**
 * The jobs that wait in the record of their key until it is free (ADR 0061). A job is written there before its predecessor
 * is removed, so a crash never loses both. On a backend without unique keys, every keyed job passes through here and waits
 * out its delay here.
 */
export class NextJobs {
  readonly records: Records<KeyRecord>;
  /** The keys whose next job this process saw waiting for a holder. An untracked holder has no other way to learn that. */
  readonly blocked = new Set<string>();
  /** The ids that this process is writing into a record. If one is replaced in the same write, its own push cancels it. */
  readonly #unwritten = new Set<string>();
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  readonly #holders: Holders;
  readonly #target: PushTarget;
  readonly #place: KeyPlace;

  constructor(connection: QueueConnection, tracker: Tracker, holders: Holders) {
    const { timers, settings, backend } = connection;
    this.#connection = connection;
    this.#tracker = tracker;
    this.#holders = holders;
    this.#place = holders.areInStateStore ? 'record' : 'backend';
    this.records = new Records(
      () => connection.state('A job with a unique key'),
      keyRecordType(timers.kind, settings.uniqueKeyExpirySeconds),
    );
    this.#target = {
      push: (jobs) => backend.store(holders.areInStateStore ? jobs.map(withoutKey) : jobs),
      reject: async (job, error) => this.#recordEnd(job, { state: 'failed', error }),
    };
    timers.on(KEY_PREFIX, this.records, async (key, view, report) => {
      await this.advance(key, this.records.viewOf(view), { report });
    });
  }

  /** Gives a job its key or makes it the next one, unless it is a duplicate. Returns the record if that job waits there. */
  async #write(
    offer: Offer,
    { read, isKept, creates, known }: OfferOptions,
  ): Promise<{ holder: Holder } | { view: KeyView | null; isSeenFree?: boolean } | 'busy'> {
    const { key, template, onDuplicate } = offer;
    const { id } = template.body;
    const pushedMs = producerMs();
    const mayTie =
      onDuplicate !== 'replace' && this.#place === 'backend' && this.records.client.commits.backend !== null;
    let hasContended = false;
    const gather = async ({ value }: KeyView) => {
      this.#unwritten.delete(id);
      const state = value ?? UNUSED_KEY;
      if (knowsJob(state, id)) return 'known';
      const { stored, ...found } =
        onDuplicate === 'replace'
          ? await this.#contendersOfReplacement(offer, state, read)
          : { ...(await this.#holders.contenders(key, state, read)), stored: undefined };
      if (found.queued?.id === id) return 'known';
      const { last, next } = state;
      const holder =
        (onDuplicate === 'replace' ? clashAmong(template.body, found) : ownerOf(found, onDuplicate)) ??
        (last && (await isKept?.(last.id)) && { ...holderOf(template.body), id: last.id });
      if (holder) return { holder };
      if (awaitsRetry(found, onDuplicate)) return 'busy';
      const needed = (found.sent ?? []).filter(({ hasExpired }) => onDuplicate === 'replace' || !hasExpired);
      const mustWait = Boolean(found.queued) || needed.length > 0;
      if (mayTie && mustWait && !(hasContended && isContended(state))) return 'contend';
      this.#unwritten.add(id);
      const isNextUnwritten = next !== null && this.#unwritten.delete(next.template.body.id);
      return {
        stored,
        isFree: found.queued === null && !stored,
        state: keepingSent(isNextUnwritten ? handedOver(state) : state, needed),
      };
    };
    let tries = 0;
    const decide = (facts: Awaited<ReturnType<typeof gather>>, { value, now }: KeyView) => {
      if (facts === 'contend') return contended(value, now);
      if (typeof facts === 'string' || facts.state === undefined) return undefined;
      const offered = withNext(facts.state, offer, [now, pushedMs], now);
      const state = facts.stored?.state === 'reserved' ? sparing(offered, now) : offered;
      return new WithEffects(state, {
        creates,
        completion: () => this.#completionOf(key, state, facts.stored, now),
        // A job without steps takes its key in the backend alone, so the record's version does not show that.
        needsFreeKey: facts.isFree && (tries += 1) <= FREE_KEY_TRIES,
      });
    };
    let isWritten = false;
    const update = (from: KeyView | undefined) =>
      this.records.decide(key, gather, decide, from).finally(() => (isWritten = this.#unwritten.delete(id)));
    let { facts, view } = await update(known);
    // The holders are looked up again after that write, because a push may have taken the key just before it.
    for (hasContended = true; facts === 'contend';) ({ facts, view } = await update(view));
    if (facts === 'busy') return facts;
    if (typeof facts !== 'string' && facts.holder) return { holder: facts.holder };
    if (hasNext(view.value, id))
      return { view, isSeenFree: typeof facts !== 'string' && facts.isFree === true };
    // A later push replaced this job in the same write.
    if (facts !== 'known' && !isWritten) await this.cancel({ template });
    return { view: null };
  }

  /**
   * A replacement is accepted unless it clashes, so it reads only the statuses of other classes. Behind a next job of its own class
   * it does not ask the backend, because the push of that job has. `stored` is then undefined.
   */
  async #contendersOfReplacement(
    { key, template: { body } }: Offer,
    { next, sent }: KeyRecord,
    read: Read | undefined,
  ): Promise<Contenders & { readonly stored?: StoredJob | null }> {
    const holders = this.#holders;
    if (next !== null && !clashes(body, next.template.body))
      return { sent: await holders.amongSent(sent, read) };
    const [recorded, stored] = await Promise.all([
      holders.inRecord({ next, sent }, read),
      holders.storedWith(key),
    ]);
    const isOther = stored !== null && clashes(body, jobIn(stored)?.body);
    return { ...recorded, queued: isOther ? await holders.holderIn(stored, read) : null, stored };
  }

  /** Stores a job that has just become the next one, if at most a job that it replaces is in its way. */
  async #completionOf(
    key: string,
    state: KeyRecord,
    seen: StoredJob | null | undefined,
    now: number,
  ): Promise<Completion<KeyRecord> | undefined> {
    const { next, replaced, sent } = state;
    const holders = this.#holders;
    if (next === null || replaced.length + sent.length > 0 || holders.areInStateStore) return undefined;
    const stored = next.replaces && seen === undefined ? await holders.storedWith(key) : seen;
    if (stored && isSparing(state, now)) return undefined;
    const removal = stored ? await holders.removalOf(stored, next.template.body) : {};
    return removal && { ...removal, store: [newJobOf(next.template)], value: handedOver(state) };
  }

  /**
   * Writes a job into its key's record, and pushes it if it can. Once it is written, a worker completes what fails here.
   * Returns undefined if the push must be repeated.
   */
  async push(offer: Offer, options: OfferOptions): Promise<KeyOutcome | undefined> {
    const written = await this.#write(offer, options);
    if (written === 'busy') return undefined;
    if ('holder' in written) return { status: 'duplicate', holder: written.holder };
    const report: Report = ({ error }) => {
      if (error instanceof QueueServerException) this.#warnOfDelay(error);
    };
    const outcome =
      written.view &&
      (await this.advance(offer.key, written.view, { report, isSeenFree: written.isSeenFree === true }).catch(
        (error: unknown) => {
          ignoreOutage(error);
          this.#warnOfDelay(error as Error);
        },
      ));
    return outcome && isRejection(outcome) ? outcome : { status: 'applied' };
  }

  /** Notes the end of a job that has its key in the record. A placed job that is cancelled must first remove the jobs that it replaces. */
  async noteEnd(key: string, id: string, end: LastEnd): Promise<void> {
    const mustReplace = (state: KeyRecord | null): boolean =>
      end.state === 'cancelled' && isPlacedNext(state, id);
    const ended = (state: KeyRecord | null) => state && withEnd(state, id, end);
    const view = await this.records.update(key, (state) => (mustReplace(state) ? undefined : ended(state)));
    if (!mustReplace(view.value)) return;
    await this.advance(key, view);
    await this.records.update(key, ended);
  }

  /** Does whatever a record asks for and is possible now. Any number of processes may call it at once. */
  async advance(
    key: string,
    known: StateView,
    { report, tries = 3, isSeenFree = false }: Advance = {},
  ): Promise<StoreOutcome | void> {
    let view = this.records.viewOf(known);
    if (view.value === null || (view.value.next === null && view.value.replaced.length === 0)) return;
    const spares = isSparing(view.value, view.now);
    const spared = spares ? await this.#unstartedAmong(view.value.replaced) : undefined;
    let state: KeyRecord = { ...view.value, replaced: view.value.replaced.filter((job) => job !== spared) };
    const update: UpdateNext = async (transition, mayStandIn = false) => {
      const seenAs = ({ value, now }: KeyView): KeyRecord =>
        mayStandIn && canStandIn(value, state, now) ? { ...state, next: value.next } : state;
      const decided = await this.records.decide(
        key,
        (latest) => ({ ...latest, seen: seenAs(latest) }),
        ({ seen }, { value, now }) => advanced(value, seen, transition, now),
        view,
      );
      const { seen, value, now } = decided.facts;
      [view, state] = [decided.view, seen];
      return hasNext(value, jobIdOf(seen.next)) ? { next: value.next, now } : null;
    };
    this.blocked.delete(key);
    await Promise.all(state.replaced.map((each) => this.cancel(each)));
    const readiness = spared
      ? 'blocked'
      : state.next && (await this.#prepare(key, state, state.next, { isSeenFree, spares }));
    if (readiness === 'free') {
      const { next } = state;
      const outcome = await this.#send(key, update, report);
      if (outcome?.status === 'duplicate' && tries > 1)
        return this.advance(key, view, { report, tries: tries - 1 });
      // The rejection of a job that stood in is not that of the caller's job.
      return jobIdOf(state.next) === jobIdOf(next) ? outcome : undefined;
    }
    if (readiness === 'cancelled') {
      const before = await update((current) =>
        nextCancelled(current, this.#tracker.records.retentionOf(current.next.template)),
      );
      // A later push advances its own job. Following a stream of them would keep a worker's slot for ever.
      return before === null ? undefined : this.advance(key, view, { report });
    }
    if (state.next && readiness && typeof readiness === 'object') {
      const error = await this.failForClash(state.next.template, readiness.clash, report);
      await update(handedOver);
      return { status: 'refused', error };
    }
    if (readiness === 'blocked') {
      if (this.blocked.size >= MAX_BLOCKED_KEYS) this.blocked.clear();
      this.blocked.add(key);
      await update((current, now) => blocked(current, this.#place, now));
    } else await update(handedOver);
  }

  /** Returns the first of these jobs that was replaced on its way to the queue, and can still start. */
  async #unstartedAmong(replaced: readonly NextJob[]): Promise<NextJob | undefined> {
    for (const job of replaced.filter(mayBeInQueue))
      if (isAboutToStart(await this.#holders.waiting(job))) return job;
    return undefined;
  }

  /** Evicts the holders that are in the way of the next job. See `isSparing()` for `spares`. */
  async #prepare(
    key: string,
    state: KeyRecord,
    next: NextJob,
    { isSeenFree, spares }: Record<'isSeenFree' | 'spares', boolean>,
  ): Promise<Readiness> {
    const { body } = next.template;
    const { id } = body;
    const [{ value: own }, found] = await Promise.all([
      this.#holders.readStatus(id),
      this.#holdersOf(key, state, isSeenFree),
    ]);
    // A slow caller may come after the job has run and left the history.
    if (own === null && !(await this.#isStillNext(key, id))) return 'pushed';
    await this.#repairRecordsOf(next, own);
    const isSpared = (holder: Holder) =>
      holder.id !== id && !clashes(body, holder.job) && isAboutToStart(holder);
    if (spares && found.some(isSpared)) return 'blocked';
    if (isPlacedNext(state, id)) return this.#preparePlaced(key, next, own, found);
    if (own?.state === 'cancelled') {
      // Only the job that has replaced this one can be pushed then.
      if (found.length === 0 && !(await this.#isStillNext(key, id))) return 'free';
      if (!mayBeInQueue(next)) await this.#evictFor(key, next, own, found);
      return 'cancelled';
    }
    const wasDelivered = own !== null && (own.startedAt !== undefined || isFinished(own.state));
    const isInBackend = found.some((holder) => holder.stored !== undefined && holder.id === id);
    if (wasDelivered || isInBackend) return 'pushed';
    const clash = next.replaces && !mayBeInQueue(next) && clashAmong(body, { sent: found });
    // A holder may have got the key after this job, unless this job is still waiting after that holder was seen.
    if (clash && (await this.#isStillNext(key, id))) return { clash };
    return (await this.#evictFor(key, next, own, found)) ? 'free' : 'blocked';
  }

  /** A placed job is delivered before it has the key, so its claim does not show that the holders are gone. */
  async #preparePlaced(
    key: string,
    next: NextJob,
    own: JobRecord | null,
    found: readonly Holder[],
  ): Promise<Readiness> {
    if (own?.state === 'succeeded' || own?.state === 'failed') return 'pushed';
    const isFree = await this.#evictFor(key, next, own, found);
    if (own?.state === 'cancelled') return 'cancelled';
    return isFree ? 'pushed' : 'blocked';
  }

  async #isStillNext(key: string, id: string): Promise<boolean> {
    return hasNext((await this.records.read(key)).value, id);
  }

  /** The next job may lack a status, and the process that saw its rejection may have written only that status. */
  async #repairRecordsOf({ template }: NextJob, own: JobRecord | null): Promise<void> {
    if (own === null) {
      await this.#tracker.create([
        { id: template.body.id, record: this.#tracker.recordOf(newJobOf(template)) },
      ]);
    } else if (own.state === 'failed' && own.startedAt === undefined) {
      const error = Object.assign(new Error(), own.error);
      await this.#recordEnd(newJobOf(template), { state: 'failed', error });
    }
  }

  /**
   * Evicts the holders that the next job replaces, and the cancelled ones. Returns whether none is left. A job of another class is
   * never replaced. A placed job does not wait for one either, because that job may be behind it in its group.
   */
  async #evictFor(
    key: string,
    next: NextJob,
    own: JobRecord | null,
    found: readonly Holder[],
  ): Promise<boolean> {
    const { body } = next.template;
    const holders = this.#holders;
    const isInWay = (holder: Holder): boolean =>
      clashes(body, holder.job)
        ? !holder.hasExpired && !(next.isPlaced && mayStillRun(holder))
        : next.replaces || !holder.hasExpired;
    const others = found.filter((holder) => holder.id !== body.id && isInWay(holder));
    const isReplaced = (holder: Holder): boolean =>
      !clashes(body, holder.job) && replaces(next, own, pushTimeOf(holder));
    // A holder may be a later replacement, unless this job is still the next one after that holder was seen.
    const mayReplace = others.some(isReplaced) && (await this.#isStillNext(key, body.id));
    const evictions = others.map(async (holder) => {
      if (!mayReplace || !isReplaced(holder))
        return standingOf(holder) === 'removable' && holders.evict(holder);
      const isGone = await holders.evict(holder);
      if (!isGone) await this.#markAsReplaced(key, holder);
      return isGone;
    });
    return (await Promise.all(evictions)).every(Boolean);
  }

  /** An untracked job must still learn that it was replaced after the next job has been cancelled. */
  async #markAsReplaced(key: string, { status, stored }: Holder): Promise<void> {
    const job = status === null && stored && jobIn(stored);
    if (!job) return;
    // A job that was seen waiting, and could not be removed, has been reserved since.
    const serial = job.header.serial + (stored.state === 'reserved' ? 0 : 1);
    await this.records.update(key, (state) => withReplacedRun(state, { ...runOf(job), serial }));
  }

  /** A job with steps joins the record before it leaves the backend, so the backend is asked first. */
  async #holdersOf(key: string, known: KeyRecord, isSeenFree: boolean): Promise<Holder[]> {
    const queued = isSeenFree ? null : await this.#holders.inBackend(key);
    const state = this.#holders.areInStateStore ? known : (await this.records.read(key)).value;
    const parked = await this.#holders.amongSent(state?.sent ?? []);
    return queued === null ? parked : [...parked.filter(({ id }) => id !== queued.id), queued];
  }

  /** Pushes the next job, unless another process does or it is not due on a backend that could not reschedule it. */
  async #send(key: string, update: UpdateNext, report?: Report): Promise<StoreOutcome | void> {
    const before = await update(
      (state, now) => sendBegun(state, this.#place, this.expiryOf(state.next), now),
      true,
    );
    if (before === null) return;
    const { next, now } = before;
    if (sendableAt(next, this.#place, now) > now) return;
    const job = { ...next.template, delaySeconds: Math.max(next.dueAt - now, 0) / 1_000 };
    const { id } = job.body;
    this.#warnIfOvertaken(next.template);
    const [outcome] = (await pushPending(this.#target, [job], () => update(sendRenewed))) as [StoreOutcome];
    if ('error' in outcome) report?.({ event: 'timer.failed', id, error: outcome.error });
    if (outcome.status === 'applied') report?.({ event: 'timer.fired', id });
    if (staysPending(outcome)) return outcome;
    const isStillNext = (await update(outcome.status === 'duplicate' ? sendRefused : handedOver)) !== null;
    if (isStillNext) return outcome;
    // A job that was replaced on its way may be spared, and the next job would wait for it in vain.
    if (outcome.status === 'duplicate') {
      const { value: latest } = await this.records.read(key);
      if (latest?.replaced.some((each) => jobIdOf(each) === id)) await this.cancel(next);
    }
    // A job that was cancelled on its way would hold the key until it is due.
    const { value } = await this.#holders.readStatus(id);
    if (value?.state !== 'cancelled') return outcome;
    if (outcome.status === 'applied') await removeCancelled(this.#tracker, id, value, 'newest');
    else await this.cancel({ template: job });
    return outcome;
  }

  expiryOf({ template }: Pick<NextJob, 'template'>): number | null {
    return expiryOf(template, this.#connection.backend.capabilities);
  }

  /** A job that may be in its queue keeps its status until it has left it. Its end is recorded now, in case it never arrived. */
  async cancel(job: Pick<NextJob, 'template' | 'sendingUntil'>): Promise<void> {
    const { template } = job;
    const { id } = template.body;
    const wasSent = mayBeInQueue(job);
    const { value } = await cancelUnlessRunning(this.#tracker, id, wasSent ? 'newest' : null);
    if (!value?.isQueued || value.startedAt !== undefined) return;
    // It also stays in the record of its key, where `clear()` finds it.
    const body = wasSent ? { ...template.body, key: undefined } : template.body;
    await this.#recordEnd(newJobOf({ ...template, body }), { state: 'cancelled' });
    if (!wasSent) await this.#tracker.records.dequeued(id);
  }

  /** Fails a job whose push was accepted before its clash could be found. Returns its error. */
  async failForClash(template: JobTemplate, { job }: Clash, report: Report | undefined): Promise<Error> {
    const error = keyClash(template.body, job, template.queue);
    await this.#recordEnd(newJobOf(template), { state: 'failed', error });
    report?.({ event: 'timer.failed', id: template.body.id, error });
    return error;
  }

  /** The job never held its key, so it ends without one. */
  async #recordEnd(stored: NewJob, end: JobEnd): Promise<void> {
    const job = jobIn(withoutKey(stored));
    if (job !== null) await this.#connection.recordEnd(job, end);
  }

  /** The job's push could not place it. An outbox has no order. */
  #warnIfOvertaken(template: JobTemplate): void {
    const connection = this.#connection;
    if (connection.staging !== null || !needsPlace(connection, newJobOf(template))) return;
    connection.warnOnce(
      `A job has waited for its unique key outside the queue "${template.queue}", so later jobs of its ordered group may have ` +
        "overtaken it. Give the queue's producers the same `limits` as its workers, and keep the state store on the queue's server.",
    );
  }

  #warnOfDelay(error: Error): void {
    this.#connection.warnOnce(
      `A job with a unique key waits in the state store, because it could not be pushed yet. A worker will push it. ${error.message}`,
      'next job',
    );
  }
}

function withoutKey(job: NewJob): NewJob {
  return { ...job, header: { ...job.header, uniqueKey: null } };
}
