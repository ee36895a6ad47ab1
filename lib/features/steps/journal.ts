import * as v from 'valibot';
import type { Commit, StateCheck, StateOutcome, StateWrite } from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import {
  ABSENT,
  type AckCommit,
  assertWritten,
  NEW_VERSION,
  type Records,
  type RecordType,
} from '../../state/index.js';
import { type Leftovers, UNFINISHED_SECONDS } from '../tracking/index.js';
import { LARGE_RECORD_LENGTH, moveOffHeap } from './off-heap.js';
import { type Failure, type Quoting, stepKeyOf, type StoredStep } from './stored-step.js';

const FIRST_READ = 4;
const LONGEST_READ = 64;
/** After large pages, fewer are read at a time. */
const BYTES_PER_READ = 2 * 1_024 * 1_024;
const MAX_LEFTOVERS = 5_000;
/** No page has this version. */
const NO_VERSION = 'none';

const NOT_RUN = { name: 'Error', message: 'The job ended before this undo could run.' };
const UNCERTAIN = {
  name: 'Error',
  message:
    'The step may have taken effect, but has no stored value for its undo. Check it, and undo it by hand.',
};

/** A later entry of a step replaces the earlier ones. `retry` marks an operator's retry. */
export type JournalEntry = (
  | StoredStep
  | { readonly failure: Failure }
  | { readonly retry: true; readonly round?: number }
) &
  Quoting;

type ChildStep = StoredStep & { readonly child: string };

export interface Page {
  /** Shows a writer whether a write without a response was its own. */
  readonly writer: string;
  /** The writer of the journal's first page. That page has none, and neither have those of version 0.3.0. */
  readonly origin?: string | undefined;
  readonly deadlineAt: number;
  readonly entries: readonly JournalEntry[];
}

const BLANK: Page = { writer: '', deadlineAt: 0, entries: [] };

/** The pages that a journal had at some time. */
export interface Extent {
  readonly length: number;
  readonly version: string;
}

/** The pages of a journal as lines of JSON, outside the heap. */
export interface JournalCopy {
  readonly lines: Uint8Array;
  readonly version: string;
}

/** Work that is committed with a page if the store can do that. The page then has these entries, which say that it is done. */
export interface PageCommit extends Pick<Commit, 'writes' | 'checks' | 'store'> {
  readonly entries: readonly JournalEntry[];
}

/** The records of a job outlast its deadline, for its undos and for an operator's retry. */
export function expiryAfter(deadlineAt: number): { readonly at: number } {
  return { at: deadlineAt + UNFINISHED_SECONDS * 1_000 };
}

export const PAGES: RecordType<Page> = {
  kind: 'steps-page',
  keepsUnreadable: true,
  schema: v.object({ deadlineAt: v.number(), entries: v.array(v.object({})) }),
  storage: ({ deadlineAt }) => ({ expires: expiryAfter(deadlineAt) }),
};

/** What the steps of one job have done. Its pages are numbered and are created once, so two workers cannot both continue it. */
export class Journal {
  /** By `stepKeyOf()`. */
  readonly steps = new Map<string, StoredStep>();
  readonly takenSignals = new Set<string>();
  /** The entries that quote secrets, also those from before a retry. */
  readonly quoting: Quoting[] = [];
  /** All children, also those from before a retry. */
  readonly children = new Set<string>();
  /** The children from before the last retry that it has yet to resume. */
  retriedChildren = new Set<string>();
  /** The steps whose effect is unknown. They are not undone, so they keep the round of their idempotency key. */
  readonly uncertain = new Map<string, { readonly round: number; readonly startedAt: number }>();
  failure: Failure | null = null;
  deadlineAt: number | null = null;
  /** How often the job has started afresh. */
  round = 0;
  /** The number of entries since the last retry, apart from the starts of steps with undos. */
  length = 0;
  /** The size of the pages since the job has last started afresh. */
  bytes = 0;
  lastPlace = 0;
  /** The last place that each step can have depended on. */
  readonly #starts = new Map<string, number>();
  readonly #places = new Map<string, number>();
  readonly #pages: Page[] = [];
  /** The version of each page that a frozen worker has added to an earlier, forgotten journal of the job, by number. It is null for a lost page. */
  readonly #strays = new Map<number, string | null>();
  /** The pages with another version than the first. Version 0.3.0 gave every page `NEW_VERSION`. */
  readonly #versions = new Map<number, string>();
  /** The version of all other pages. */
  #version = NEW_VERSION;
  /** The last write has found that the store lacks the page before it. */
  #hasGap = false;
  /** How many pages this worker has added to others without a commit. */
  #separateWrites = 0;
  /** The size of all pages. */
  #totalBytes = 0;
  /** This worker has changed a stored page, so that it may differ from the one here. */
  #isRewritten = false;
  readonly #writer = randomText(9, 'base64url');
  readonly #records: Records<Page>;
  readonly #id: string;

  private constructor(records: Records<Page>, id: string) {
    this.#records = records;
    this.#id = id;
  }

  /**
   * It ends at the first missing page, unless the journal is known to have had `knownLength` pages. With a `copy`, only the
   * later pages are read, and the caller must check that the copy is still true.
   */
  static async read(
    records: Records<Page>,
    id: string,
    knownLength = 0,
    copy?: JournalCopy,
  ): Promise<Journal> {
    const journal = new Journal(records, id);
    if (copy !== undefined) {
      journal.#version = copy.version;
      for (const text of new TextDecoder().decode(copy.lines).split('\n'))
        journal.#add(JSON.parse(text) as Page, text);
    }
    for (let length = FIRST_READ; ;) {
      let largest = 0;
      const reads = Array.from({ length }, (_, index) =>
        records.read(`${id}:${journal.#pages.length + index}`),
      );
      for (const { value, record } of await Promise.all(reads)) {
        if (record === null && journal.#pages.length >= knownLength) return journal;
        if (record === null) {
          journal.#strays.set(journal.#pages.length, null);
          journal.#add(BLANK);
          continue;
        }
        const isStray = value?.origin && journal.#origin && value.origin !== journal.#origin;
        if (isStray) journal.#strays.set(journal.#pages.length, record.version);
        else if (journal.#pages.length === 0) journal.#version = record.version;
        else if (record.version !== journal.#version)
          journal.#versions.set(journal.#pages.length, record.version);
        // A stray page keeps its number, or else no page could follow it.
        journal.#add(value === null || isStray ? BLANK : value, record.value);
        largest = Math.max(largest, record.value.length);
      }
      length = Math.min(length * 4, LONGEST_READ, Math.ceil(BYTES_PER_READ / largest));
    }
  }

  /** Returns undefined if the pages are larger than `maxBytes`, or if reading them again could give another result. */
  copy(maxBytes: number): JournalCopy | undefined {
    const isRegular = !this.#isRewritten && this.#versions.size === 0 && !this.#pages.includes(BLANK);
    if (!isRegular || this.#totalBytes > maxBytes) return undefined;
    const text = this.#pages.map((page) => JSON.stringify(page)).join('\n');
    return { lines: new TextEncoder().encode(text), version: this.#version };
  }

  /** Whether `read()` has skipped pages that are missing. The next write fills their places. */
  get hasLostPages(): boolean {
    return [...this.#strays.values()].includes(null);
  }

  /** Steps that finished earlier have lower places. */
  placeOf(step: StoredStep): number {
    return this.#places.get(stepKeyOf(step)) ?? 0;
  }

  undoOf({ name }: StoredStep): StoredStep | undefined {
    return this.steps.get(stepKeyOf({ name, type: 'undo' }));
  }

  /** Whether a stop undoes steps, and so ends the round. */
  get isUndoable(): boolean {
    return [...this.steps.values()].some(({ hasUndo }) => hasUndo);
  }

  /** Whether any step has done more than wait. */
  get hasWork(): boolean {
    return [...this.steps.values()].some(({ type }) => type === 'run' || type === 'job');
  }

  /** The steps that have yet to be undone, the latest first. */
  get debts(): StoredStep[] {
    return [...this.steps.values()]
      .filter((step) => step.hasUndo && this.undoOf(step)?.state !== 'succeeded')
      .sort((a, b) => this.placeOf(b) - this.placeOf(a));
  }

  /** The debts that have attempts left. */
  get undos(): StoredStep[] {
    return this.debts.filter((step) => this.undoOf(step)?.state !== 'failed');
  }

  /** The undos that have failed or cannot be started. */
  get stuck(): StoredStep[] {
    return this.debts
      .flatMap((step) => this.undoOf(step) ?? [])
      .filter(({ state, blockedAt }) => state === 'failed' || blockedAt)
      .map((undo) => ({ ...undo, state: 'failed' }));
  }

  /** What the job owes if it ends now without success, as failed undos. */
  get owed(): StoredStep[] {
    return [
      ...this.debts.map((step) => ({
        name: step.name,
        startedAt: step.startedAt,
        error: NOT_RUN,
        ...this.undoOf(step),
      })),
      ...[...this.uncertain].map(([name, { startedAt }]) => ({ name, startedAt, error: UNCERTAIN })),
    ].map((undo) => ({ ...undo, type: 'undo', state: 'failed' }));
  }

  /** The failed steps that a retry repeats. A failure that the handler went on from is kept, because later steps depend on it. */
  get unhandled(): StoredStep[] {
    const steps = [...this.steps.values()].filter(({ type }) => type !== 'undo');
    const startOf = (step: StoredStep): number => this.#starts.get(stepKeyOf(step)) ?? 0;
    // A child that its parent has stopped has no failure of its own, and goes on with its open steps.
    const later = steps.filter(({ state }) => state === 'succeeded' || this.failure === null);
    const lastStart = Math.max(0, ...later.map(startOf));
    const cause = this.#places.get(this.failure?.step ?? '') ?? Infinity;
    // A step that was open when the cause failed is one of its siblings.
    const isUnhandled = (step: StoredStep): boolean =>
      this.placeOf(step) > lastStart || (this.placeOf(step) >= cause && startOf(step) < cause);
    return steps.filter((step) => step.state === 'failed' && isUnhandled(step));
  }

  get hasUndone(): boolean {
    return [...this.steps.values()].some(({ type }) => type === 'undo');
  }

  /** The ids of the unfinished children, and of the failed jobs that the other children have left. */
  get dependents(): string[] {
    return [...this.steps.values()].flatMap(dependentsOf);
  }

  /** The jobs whose outcomes are kept for this one. */
  get relatives(): Set<string> {
    return new Set([...this.children, ...this.dependents]);
  }

  /** What the job leaves to its parent if it succeeds now. A child that is still at work goes on alone. */
  get leftovers(): Leftovers | undefined {
    const steps = [...this.steps.values()].filter(({ state }) => state !== 'waiting');
    const failed = steps.flatMap(dependentsOf).slice(0, MAX_LEFTOVERS);
    const hadUndos = steps.some(({ hasUndo, leftovers }) => hasUndo ?? leftovers?.hadUndos);
    return hadUndos || failed.length > 0 ? { failed, hadUndos } : undefined;
  }

  get openChildren(): ChildStep[] {
    return (this.children.size === 0 ? [] : [...this.steps.values()]).filter(
      (step): step is ChildStep => step.child !== undefined && step.state === 'waiting',
    );
  }

  /** Creates the next page. Returns the store's time, or null if another worker has created it. It is safe to repeat. */
  async append(
    entries: readonly JournalEntry[],
    deadlineAt: number,
    commit?: PageCommit,
  ): Promise<number | null> {
    // A stray page would expire before the others, and leave a gap.
    for (const [index, version] of this.#strays)
      await this.#writeAll([this.#writeOf(index, { ...BLANK, deadlineAt }, version)]);
    this.#strays.clear();
    const page = { writer: this.#writer, origin: this.#origin, deadlineAt };
    const writeOf = (own: Page['entries']) =>
      this.#writeOf(this.#pages.length, { ...page, entries: own }, null);
    const alone = writeOf(entries);
    const together = commit && writeOf(commit.entries);
    const committedAt = together && (await this.#commitPage(together, commit));
    if (committedAt !== undefined) return this.#addOwn(together?.put?.value as string, committedAt);
    const outcome = await this.#createPage(alone);
    if ('error' in outcome) throw outcome.error;
    const text = outcome.status === 'conflict' ? outcome.current?.value : alone.put?.value;
    // Either write may have been applied without a reply.
    const isOwn = text !== undefined && (text === alone.put?.value || text === together?.put?.value);
    return isOwn ? this.#addOwn(text, outcome.now) : null;
  }

  #addOwn(text: string, now: number): number {
    // The first run must see exactly what a replay will read.
    this.#add(JSON.parse(text) as Page, text);
    return now;
  }

  /** Whether a reader would miss the latest page. A failover can lose the earlier ones, and a reader stops at the first gap. */
  get hasGap(): boolean {
    return this.#hasGap;
  }

  /** A store without commits may be sharded, and can then lose one page but keep the next. No later write notices that. */
  get mayHideGap(): boolean {
    return this.#separateWrites > 1;
  }

  /**
   * Creates the lost pages again. Returns false if another worker has written one in their place. The caller must still have
   * its claim, because the pages are also missing once another worker has ended the job. It is safe to repeat.
   */
  async restore(deadlineAt: number): Promise<boolean> {
    this.#isRewritten = true;
    const restorations = this.#pages.map(async (page, index) => {
      const { record, value } = await this.#records.read(`${this.#id}:${index}`);
      if (record !== null) return page === BLANK || value?.writer === page.writer;
      const outcome = await this.#records.client.write(this.#writeOf(index, { ...page, deadlineAt }, null));
      if ('error' in outcome) throw outcome.error;
      return outcome.status === 'applied';
    });
    return (await Promise.all(restorations)).every(Boolean);
  }

  /** Makes all pages outlast a new deadline. */
  async keepThrough(deadlineAt: number): Promise<void> {
    this.#isRewritten = true;
    await this.#writeAll(
      this.#pages.map((page, index) => this.#writeOf(index, { ...page, deadlineAt }, this.#versionOf(index))),
    );
  }

  async delete(ack?: AckCommit): Promise<void> {
    await Promise.all(
      this.#pages.map((_, index) =>
        this.#records.deleteIf(`${this.#id}:${index}`, this.#versionOf(index), ack),
      ),
    );
  }

  get extent(): Extent {
    return { length: this.#pages.length, version: this.#version };
  }

  /** Deletes the pages of a forgotten job, also those behind a gap. */
  erase({ length, version }: Extent): Promise<void> {
    const versionOf = (index: number) => (version === this.#version ? this.#versionOf(index) : version);
    return this.#writeAll(Array.from({ length }, (_, index) => this.#writeOf(index, null, versionOf(index))));
  }

  /** Call on an empty journal. A slow deletion or rewrite of its predecessor then misses its pages. */
  takeNewVersion(): void {
    this.#version = this.#writer;
  }

  get #origin(): string | undefined {
    return this.#pages[0]?.writer;
  }

  #versionOf(index: number): string {
    return this.#versions.get(index) ?? this.#version;
  }

  #writeOf(index: number, page: Page | null, ifVersion: string | null): StateWrite {
    return {
      ...this.#records.replacementOf(`${this.#id}:${index}`, ABSENT, page, this.#versionOf(index)),
      ifVersion,
    };
  }

  /** Stands for the last page in a commit. An empty journal has none. */
  get #lastPage(): StateCheck | undefined {
    const last = this.#pages.length - 1;
    if (last < 0) return undefined;
    return { kind: this.#records.kind, name: `${this.#id}:${last}`, ifVersion: this.#versionOf(last) };
  }

  /** Returns the store's time, or undefined unless the commit is known to be applied. */
  async #commitPage(
    write: StateWrite,
    { writes, checks = [], store }: PageCommit,
  ): Promise<number | undefined> {
    const previous = this.#lastPage;
    this.#hasGap = false;
    const outcome = await this.#records.client.commits.atOnce({
      writes: [write, ...writes],
      checks: previous ? [previous, ...checks] : checks,
      store,
    });
    return outcome.status === 'applied' ? outcome.now : undefined;
  }

  /** Writes the next page, and learns from the same request whether the page before it exists. */
  async #createPage(write: StateWrite): Promise<StateOutcome> {
    const { client } = this.#records;
    const previous = this.#lastPage;
    this.#hasGap = false;
    if (previous === undefined) return client.write(write);
    const committed = await client.commits.atOnce({ writes: [write], checks: [previous] });
    if (committed.status === 'applied' || 'error' in committed) return committed;
    this.#separateWrites += 1;
    // Unlike a read, a write shares the request. This one can only conflict, which returns the record.
    const probe = { ...previous, ifVersion: NO_VERSION, put: null };
    const [outcome, probed] = await Promise.all([client.write(write), client.write(probe)]);
    if ('error' in probed) return probed;
    this.#hasGap = probed.status === 'conflict' && probed.current === null;
    return outcome;
  }

  async #writeAll(writes: readonly StateWrite[]): Promise<void> {
    assertWritten(await Promise.all(writes.map((write) => this.#records.client.write(write))));
  }

  #add(page: Page, text = ''): void {
    const bytes = Buffer.byteLength(text);
    this.bytes += bytes;
    this.#totalBytes += bytes;
    this.#pages.push(page);
    this.deadlineAt = page.deadlineAt || this.deadlineAt;
    for (const entry of page.entries) {
      this.length += 1;
      if ('value' in entry && text.length > LARGE_RECORD_LENGTH) moveOffHeap(entry, 'value');
      if (entry.quotedSecrets !== undefined) this.quoting.push(entry);
      if ('retry' in entry) this.#retry(entry.round);
      else if ('failure' in entry) this.failure = entry.failure;
      else this.#addStep(entry);
    }
  }

  #addStep(step: StoredStep): void {
    const key = stepKeyOf(step);
    const before = this.steps.get(key);
    if (before === undefined) this.#starts.set(key, step.after ?? this.lastPlace);
    this.steps.set(key, step);
    this.#places.set(key, (this.lastPlace += 1));
    if (step.signal !== undefined) this.takenSignals.add(step.signal);
    if (step.child !== undefined) {
      this.children.add(step.child);
      if (step.isPushed && before && !before.isPushed) this.retriedChildren.delete(step.child);
    }
    if (!step.isUncertain || step.state === 'succeeded') this.uncertain.delete(key);
    else if (!this.uncertain.has(step.name)) {
      this.uncertain.set(step.name, { round: this.round, startedAt: step.startedAt });
      this.length -= 1;
    }
  }

  #retry(round = this.round + Number(this.hasUndone)): void {
    if (round !== this.round) {
      this.steps.clear();
      this.bytes = 0;
    }
    this.round = round;
    this.retriedChildren = new Set(this.children);
    for (const { name } of this.unhandled) this.steps.delete(name);
    // A child that was not awaited to its end may have succeeded, so only its own outcome can fail its step.
    for (const { name, type, state } of this.steps.values())
      if (state === 'waiting' && type === 'run') this.steps.delete(name);
    this.failure = null;
    this.length = 0;
  }
}

function dependentsOf({ state, child, leftovers }: StoredStep): string | readonly string[] {
  return (state === 'succeeded' ? leftovers?.failed : child) ?? [];
}
