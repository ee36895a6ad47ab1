import { isRejection, type NewJob, QueueServerException, type StoreOutcome } from '../../contract/index.js';
import { ignoreOutage, type JobEnd, jobIn, type QueueConnection } from '../../queue/index.js';
import {
  type Completion,
  isAhead,
  type JobTemplate,
  newJobOf,
  type NewRecords,
  pushPending,
  type PushTarget,
  Records,
  type Report,
  type StateView,
  staysPending,
  TIMER_LEASE_MS,
  WithEffects,
} from '../../state/index.js';
import { expiryOf } from '../../worker/index.js';
import { cancelUnlessRunning, isFinished, removeCancelled, type Tracker } from '../tracking/index.js';
import { holderOf, type Holders, type Read } from './holders.js';
import {
  idOf,
  isOvertaken,
  KEY_PREFIX,
  keyRecordType,
  type KeyState,
  type KeyView,
  knows,
  type NextJob,
  type Offer,
  type SentJob,
  UNUSED_KEY,
  withEnd,
  withNext,
  withoutNext,
} from './key-record.js';
import { type Holder, ownerOf, standingOf, type KeyRule, type Contenders, replaces } from './ownership.js';

/** How often a job that waits for a running holder checks on it. The holder's worker usually pushes it sooner. */
const BLOCKED_CHECK_MS = 1_000;
const MAX_BLOCKED_KEYS = 1_000;
/** After this many tries to take a key that looks free, a job waits for the holder that it cannot see. */
const FREE_KEY_TRIES = 3;

/** What a push adds to its offer. `creates` has the job's status. */
interface OfferOptions extends Pick<NewRecords, 'creates'> {
  readonly read?: Read;
  readonly isKept?: KeyRule['isKept'] | undefined;
}

/** `duplicate` names the job that has the key, or will have it. */
export type KeyOutcome = StoreOutcome & { readonly holder?: Holder };

/** Returns the fields of a record that change. */
type Change = (next: NextJob, now: number, current: KeyState) => Partial<KeyState>;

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
  readonly records: Records<KeyState>;
  /** The keys whose next job this process saw waiting for a holder. An untracked holder has no other way to learn that. */
  readonly blocked = new Set<string>();
  /** The ids that this process is writing into a record. If one is replaced in the same write, its own push cancels it. */
  readonly #unwritten = new Set<string>();
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  readonly #holders: Holders;
  readonly #target: PushTarget;

  constructor(connection: QueueConnection, tracker: Tracker, holders: Holders) {
    const { timers, settings, backend } = connection;
    this.#connection = connection;
    this.#tracker = tracker;
    this.#holders = holders;
    this.records = new Records(
      () => connection.state('A job with a unique key'),
      keyRecordType(timers.kind, settings.uniqueKeyExpirySeconds),
    );
    this.#target = {
      push: (jobs) => backend.store(holders.areInStateStore ? jobs.map(withoutKey) : jobs),
      reject: async (job, error) => this.#recordEnd(job, { state: 'failed', error }),
    };
    timers.on(KEY_PREFIX, async (key, view, report) => {
      const known = this.records.viewOf(view);
      if (known.value === null) await this.records.update(key, (state) => (state ? undefined : null), known);
      else await this.advance(key, known, report);
    });
  }

  /** Gives a job its key or makes it the next one, unless it is a duplicate. Returns the record if that job waits there. */
  async write(
    offer: Offer,
    { read, isKept, creates }: OfferOptions = {},
  ): Promise<{ holder: Holder } | { view: KeyView | null }> {
    const { key, template, onDuplicate } = offer;
    const { id } = template.body;
    const pushedMs = producerMs();
    const gather = async ({ value, now }: KeyView) => {
      this.#unwritten.delete(id);
      const state = value ?? UNUSED_KEY;
      if (knows(state, id)) return 'known';
      if (isOvertaken(state, offer, now)) return 'overtaken';
      // A replacement is accepted whoever has the key.
      const found: Contenders = await (onDuplicate === 'replace'
        ? this.#holders.inRecord({ ...state, next: null }, read)
        : this.#holders.contenders(key, state, read));
      if (found.queued?.id === id) return 'known';
      const { last, next } = state;
      const holder =
        ownerOf(found, onDuplicate) ??
        (last && (await isKept?.(last.id)) && { ...holderOf(template.body), id: last.id });
      if (holder) return { holder };
      const isNeeded = (job: SentJob) =>
        found.sent?.some((each) => each.id === job.id && (onDuplicate === 'replace' || !each.hasExpired));
      this.#unwritten.add(id);
      return {
        isFree: found.queued === null,
        state: {
          ...state,
          next: this.#unwritten.delete(idOf(next) ?? '') ? null : next,
          sent: state.sent.filter(isNeeded),
        },
      };
    };
    let tries = 0;
    const decide = (facts: Awaited<ReturnType<typeof gather>>, { now }: KeyView) => {
      if (typeof facts === 'string' || facts.state === undefined) return undefined;
      const state = withNext(facts.state, offer, offer.order ?? [now, pushedMs], now);
      return new WithEffects(state, {
        creates,
        completion: creates && (() => this.#completionOf(key, state)),
        // A job without steps takes its key in the backend alone, so the record's version does not show that.
        needsFreeKey: facts.isFree && (tries += 1) <= FREE_KEY_TRIES,
      });
    };
    let isWritten = false;
    const { facts, view } = await this.records
      .decide(key, gather, decide)
      .finally(() => (isWritten = this.#unwritten.delete(id)));
    if (typeof facts !== 'string' && facts.holder) return { holder: facts.holder };
    if (idOf(view.value?.next) === id) return { view };
    // A later push replaced this job in the same write, or before its transaction committed.
    if (facts !== 'known' && !isWritten) await this.cancel({ template });
    return { view: null };
  }

  /** Stores a job that has just become the next one, if at most a job that it replaces is in its way. */
  async #completionOf(key: string, state: KeyState): Promise<Completion<KeyState> | undefined> {
    const { next, replaced, sent } = state;
    if (next === null || replaced.length + sent.length > 0 || this.#holders.areInStateStore) return undefined;
    const removal = next.replaces ? await this.#holders.removalOf(key, next.template.body.class) : {};
    return removal && { ...removal, store: [newJobOf(next.template)], value: { ...state, next: null } };
  }

  /** Writes a job into its key's record, and pushes it if it can. Once it is written, a worker completes what fails here. */
  async push(offer: Offer, options: OfferOptions): Promise<KeyOutcome> {
    const written = await this.write(offer, options);
    if ('holder' in written) return { status: 'duplicate', holder: written.holder };
    const report: Report = ({ error }) => {
      if (error instanceof QueueServerException) this.#warnOfDelay(error);
    };
    const outcome =
      written.view &&
      (await this.advance(offer.key, written.view, report).catch((error: unknown) => {
        ignoreOutage(error);
        this.#warnOfDelay(error as Error);
      }));
    return outcome && isRejection(outcome) ? outcome : { status: 'applied' };
  }

  /** Does whatever a record asks for and is possible now. Any number of processes may call it at once. */
  async advance(key: string, known: StateView, report?: Report, tries = 3): Promise<StoreOutcome | void> {
    let view = this.records.viewOf(known);
    const { value: state } = view;
    if (state === null || (state.next === null && state.replaced.length === 0)) return;
    const id = idOf(state.next);
    const done = new Set(state.replaced.map(idOf));
    /** Changes the record if it still has the same next job, and returns whether it had. */
    const change = async (of: Change): Promise<boolean> => {
      let changes = null as Partial<KeyState> | null;
      const apply = (current: KeyState | null, { now }: KeyView) => {
        const replaced = current?.replaced.filter((each) => !done.has(idOf(each))) ?? [];
        changes =
          current?.next && idOf(current.next) === id ? of(current.next, now, { ...current, replaced }) : null;
        if (current === null || (changes === null && replaced.length === current.replaced.length))
          return undefined;
        return { ...current, replaced, ...changes };
      };
      view = await this.records.update(key, apply, view);
      return changes !== null;
    };
    this.blocked.delete(key);
    await Promise.all(state.replaced.map((each) => this.cancel(each)));
    const readiness = state.next && (await this.#prepare(key, state, state.next));
    if (readiness === 'free') {
      const outcome = await this.#send(change, report);
      return outcome?.status === 'duplicate' && tries > 1
        ? this.advance(key, view, report, tries - 1)
        : outcome;
    }
    if (readiness === 'cancelled') {
      // The job leaves the record before its status may expire.
      await change((next, _, current) => {
        const end = {
          state: 'cancelled',
          keepSeconds: this.#tracker.records.retentionOf(next.template),
        } as const;
        return withoutNext(withEnd(current, next.template.body.id, end));
      });
      return this.advance(key, view, report);
    }
    if (readiness === 'blocked') {
      if (this.blocked.size >= MAX_BLOCKED_KEYS) this.blocked.clear();
      this.blocked.add(key);
    }
    await change((next, now) => {
      if (readiness !== 'blocked') return { next: null };
      // Another job has the key in the backend, so an earlier push of this one has failed.
      const isUnsent = !this.#holders.areInStateStore && (next.sendingUntil ?? 0) <= now;
      return {
        next: isUnsent ? { ...next, sendingUntil: undefined } : next,
        checkAt: now + BLOCKED_CHECK_MS,
      };
    });
  }

  /** Evicts the holders that the next job replaces, and returns what keeps that job from being pushed. */
  async #prepare(
    key: string,
    state: KeyState,
    next: NextJob,
  ): Promise<'free' | 'blocked' | 'cancelled' | 'pushed'> {
    const { queue, body } = next.template;
    const holders = this.#holders;
    const isStillNext = async () => idOf((await this.records.read(key)).value?.next) === body.id;
    const [{ value: own }, found] = await Promise.all([
      holders.readStatus(body.id),
      this.#holdersOf(key, state),
    ]);
    // A slow caller may come after the job has run and left the history.
    if (own === null && !(await isStillNext())) return 'pushed';
    if (own === null)
      await this.#tracker.create([{ id: body.id, record: this.#tracker.recordOf(newJobOf(next.template)) }]);
    // The process that saw its rejection may have written only the status.
    if (own?.state === 'failed' && own.startedAt === undefined) {
      const error = Object.assign(new Error(), own.error);
      await this.#recordEnd(newJobOf(next.template), { state: 'failed', error });
    }
    const isCancelled = own?.state === 'cancelled';
    if (isCancelled && next.sendingUntil !== undefined) return 'cancelled';
    if (!isCancelled && own !== null && (own.startedAt !== undefined || isFinished(own.state)))
      return 'pushed';
    if (!isCancelled && found.some(({ id, stored }) => stored !== undefined && id === body.id))
      return 'pushed';
    const others = found.filter(({ id, hasExpired }) => id !== body.id && (next.replaces || !hasExpired));
    const isReplaced = ({ status, stored }: Holder): boolean =>
      replaces(next, own, status?.value?.pushedAt ?? Number(stored && jobIn(stored)?.pushedAt));
    // A holder may be a later replacement, unless this job is still the next one after that holder was seen.
    const mayReplace = others.some(isReplaced) && (await isStillNext());
    const evictions = others.map(async (holder) => {
      if (!mayReplace || !isReplaced(holder))
        return standingOf(holder) === 'removable' && holders.evict(holder);
      holders.warnOfOtherClass(queue, body.class, holder, 'replaced');
      return holders.evict(holder);
    });
    const isFree = (await Promise.all(evictions)).every(Boolean);
    if (isCancelled) return 'cancelled';
    return isFree ? 'free' : 'blocked';
  }

  /** A job with steps joins the record before it leaves the backend, so the backend is asked first. */
  async #holdersOf(key: string, known: KeyState): Promise<Holder[]> {
    const queued = await this.#holders.inBackend(key);
    const state = this.#holders.areInStateStore ? known : (await this.records.read(key)).value;
    const { sent: parked } = await this.#holders.inRecord(state && { ...state, next: null });
    return queued === null ? parked : [...parked.filter(({ id }) => id !== queued.id), queued];
  }

  /** Pushes the next job, unless another process does or it is not due on a backend that could not reschedule it. */
  async #send(change: (of: Change) => Promise<boolean>, report?: Report): Promise<StoreOutcome | void> {
    const { areInStateStore } = this.#holders;
    const leased = (next: NextJob, now: number) => ({
      next: { ...next, sendingUntil: now + TIMER_LEASE_MS },
      checkAt: now + TIMER_LEASE_MS,
    });
    let job = null as JobTemplate | null;
    const isOwn = await change((next, now, { sent }) => {
      const { template, dueAt, sendingUntil = 0 } = next;
      job = null;
      if (sendingUntil > now && !isAhead(sendingUntil, now)) return { checkAt: sendingUntil };
      if (areInStateStore && dueAt > now) return { checkAt: dueAt };
      job = { ...template, delaySeconds: Math.max(dueAt - now, 0) / 1_000 };
      const { id, dueAt: expiry } = template.body;
      if (!areInStateStore || sent.some((each) => each.id === id)) return leased(next, now);
      return {
        ...leased(next, now),
        sent: [
          ...sent,
          {
            id,
            dueAt: now,
            batch: template.body.batch,
            ...(expiry !== undefined && {
              expires: true,
              startsBy: expiryOf(template, this.#connection.backend.capabilities),
            }),
          },
        ],
      };
    });
    if (!isOwn || job === null) return;
    const { id } = job.body;
    const [outcome] = (await pushPending(this.#target, [job], () => change(leased))) as [StoreOutcome];
    if ('error' in outcome) report?.({ event: 'timer.failed', id, error: outcome.error });
    if (outcome.status === 'applied') report?.({ event: 'timer.fired', id });
    if (staysPending(outcome)) return outcome;
    const isStillNext = await change((next, now) =>
      outcome.status === 'duplicate'
        ? { next: { ...next, sendingUntil: undefined }, checkAt: now + BLOCKED_CHECK_MS }
        : { next: null },
    );
    if (isStillNext) return outcome;
    // A job that was cancelled on its way would hold the key until it is due.
    const { value } = await this.#holders.readStatus(id);
    if (value?.state !== 'cancelled') return outcome;
    if (outcome.status === 'applied') await removeCancelled(this.#tracker, id, value, 'newest');
    else await this.cancel({ template: job });
    return outcome;
  }

  /** A job that may be in its queue keeps its status until it has left it. Its end is recorded now, in case it never arrived. */
  async cancel({ template, sendingUntil }: Pick<NextJob, 'template' | 'sendingUntil'>): Promise<void> {
    const { id } = template.body;
    const wasSent = sendingUntil !== undefined;
    const { value } = await cancelUnlessRunning(this.#tracker, id, wasSent ? 'newest' : null);
    if (!value?.isQueued || value.startedAt !== undefined) return;
    // It also stays in the record of its key, where `clear()` finds it.
    const body = wasSent ? { ...template.body, key: undefined } : template.body;
    await this.#recordEnd(newJobOf({ ...template, body }), { state: 'cancelled' });
    if (!wasSent) await this.#tracker.records.dequeued(id);
  }

  /** The job never held its key, so it ends without one. */
  async #recordEnd(stored: NewJob, end: JobEnd): Promise<void> {
    const job = jobIn(withoutKey(stored));
    if (job !== null) await this.#connection.recordEnd(job, end);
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
