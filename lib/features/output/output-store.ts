// The stored output of a job (ADR 0097). It has two kinds of records, both JSON:
//
// | Record | Name                    | Holds                                             | Written                             |
// | ------ | ----------------------- | ------------------------------------------------- | ----------------------------------- |
// | Page   | `<id>:<number>`, from 0 | The pieces of a few milliseconds                  | Once, and only after the one before |
// | Head   | `kinetis:output:<id>`   | The last attempt of each step, and the next check | Before the first page of an attempt |
//
// A page cannot know when its job's status will go, so it never expires. The head is a timer that deletes the pages after that.
import * as v from 'valibot';
import type { QueuedJob, WireValue } from '../../contract/index.js';
import type { Ciphertext } from '../../encryption/index.js';
import { Ticker } from '../../internal/time.js';
import { ABSENT, Records, type RecordView, timerPrefix } from '../../state/index.js';
import { isDeletedError, statusOf, type StatusView, type Tracker } from '../tracking/index.js';

export const OUTPUT_KIND = 'output';
export const OUTPUT_PREFIX = timerPrefix('output');
/** A reader polls at each tick for this long after a page. It then waits for a notification, or for the poll of all waits. */
export const QUICK_POLLS_MS = 500;

/** A reader that has fallen behind reads more and more pages at once. */
const PAGES_AT_ONCE = { fewest: 2, most: 256 };
/** The time between the checks of a head doubles. A short retention lowers the first one. */
const CHECK_MS = { shortest: 1_000, first: 600_000, longest: 6 * 3_600_000 };

/** Pieces that follow each other in one attempt of the job or of a step. */
export interface Segment {
  readonly attempt: number;
  readonly step?: string | undefined;
  /** Set if the pieces may quote a secret. See `secretsMarkOf()`. */
  readonly secrets?: string | undefined;
  readonly pieces: WireValue[];
}

export interface Page {
  readonly number: number;
  /** Tells this output from that of another job, and from an earlier one of this job that was deleted. */
  readonly origin: string;
  /** Shows a writer whether a write without a response was its own. */
  readonly writer: string;
  /** The size of all pieces up to the end of this page. */
  readonly bytes: number;
  readonly segments: readonly Segment[] | Ciphertext;
}

interface Head {
  readonly checkInMs: number;
  /** The step of a job without steps is empty. */
  readonly attempts: readonly (readonly [step: string, attempt: number])[];
}

/** Output goes with the status, and with the data of a failed job that an operator has deleted. */
export function hasOutputKept(view: StatusView): boolean {
  return statusOf('', view) !== null && !isDeletedError(view.value?.error);
}

export class OutputStore extends Records<Page> {
  /** A piece waits for one tick of each at most. All jobs of a process share these ticks, and with them their requests. */
  readonly ticks = { write: new Ticker(40), read: new Ticker(25) };
  readonly #heads: Records<Head>;

  constructor(readonly tracker: Tracker) {
    const { connection } = tracker;
    const client = () => connection.state('The output of a job');
    const schema = v.object({ number: v.number(), bytes: v.number() });
    super(client, { kind: OUTPUT_KIND, schema, keepsUnreadable: true, storage: () => null });
    this.#heads = new Records<Head>(client, {
      kind: connection.timers.kind,
      prefix: OUTPUT_PREFIX,
      schema: v.object({ checkInMs: v.number(), attempts: v.array(v.unknown()) }),
      storage: ({ checkInMs }) => ({ due: { inMs: checkInMs } }),
    });
    connection.timers.on(OUTPUT_PREFIX, this.#heads, (id, view) => this.#check(id, this.#heads.viewOf(view)));
  }

  /** Counts a further attempt of a job or of its step. `isFirst` means that the job has probably no page. */
  async begin(job: QueuedJob, step = ''): Promise<{ attempt: number; isFirst: boolean }> {
    const retentionMs = Math.ceil(this.tracker.records.retentionOf(job) * 1_000);
    const checkInMs = Math.min(Math.max(retentionMs, CHECK_MS.shortest), CHECK_MS.first);
    // A job that was moved to another connection gets a new head there, but keeps its own counters.
    const lowest = step === '' ? job.attempts + job.deferrals : 1;
    const count = ({ value: head }: RecordView<Head>) => {
      const attempts = new Map(head?.attempts);
      const attempt = Math.max((attempts.get(step) ?? 0) + 1, lowest);
      const next = { checkInMs, ...head, attempts: [...attempts.set(step, attempt)] };
      return { attempt, isFirst: head === null, next };
    };
    return (await this.#heads.decide(job.id, count, ({ next }) => next, ABSENT)).facts;
  }

  /** Returns false if another writer has that page. With `notifies`, readers that no longer poll quickly are woken. */
  async create(id: string, page: Page, notifies: boolean): Promise<boolean> {
    const { number, writer } = page;
    const segments = this.tracker.connection.keyring.encrypt(`output ${id}:${number}`, page.segments);
    const storage = { listed: { group: id, position: -number }, notifies };
    const outcome = await this.client.write(
      this.creationOf(`${id}:${number}`, { ...page, segments }, storage),
    );
    if ('error' in outcome) throw outcome.error;
    return outcome.status === 'applied' || (await this.page(id, number))?.writer === writer;
  }

  /** @throws MissingEncryptionKeyException or DecryptionFailedException */
  segmentsOf(id: string, { number, segments }: Page): readonly Segment[] {
    return this.tracker.connection.keyring.decrypt(`output ${id}:${number}`, segments);
  }

  async page(id: string, number: number): Promise<Page | null> {
    return (await this.read(`${id}:${number}`)).value;
  }

  async newest(id: string): Promise<Page | null> {
    return (await this.list(id, 1)).views[0]?.value ?? null;
  }

  /** Yields the pages from `first` on, up to the first one that does not exist. */
  async *pagesFrom(id: string, first: number): AsyncGenerator<Page, void> {
    for (let length = PAGES_AT_ONCE.fewest; ; length = Math.min(4 * length, PAGES_AT_ONCE.most)) {
      for (const page of await Promise.all(Array.from({ length }, (_, at) => this.page(id, first + at)))) {
        if (page === null) return;
        yield page;
      }
      first += length;
    }
  }

  /** Resolves when a page exists, or when the signal aborts. Never rejects. */
  async waitForPage(id: string, number: number, signal: AbortSignal): Promise<void> {
    const exists = ({ value }: RecordView<Page>): boolean => value !== null;
    // A page that is still missing then will follow a pause, so its write has `notifies`.
    const pausedAt = performance.now() + QUICK_POLLS_MS;
    await this.poll
      .until(`${id}:${number}`, exists, { signal, announcedSince: () => pausedAt })
      .catch(() => undefined);
  }

  /** A reader learns of a deletion from the status, so that must go first. After a crash in between, the head finishes the work. */
  async deleteUnlessKept(id: string): Promise<void> {
    if (!(await this.client.mayHaveAny(this.kind, id))) return;
    if (!hasOutputKept(await this.tracker.records.findEarly(id))) await this.#delete(id);
  }

  protected override findToWatch(name: string): Promise<RecordView<Page>> {
    return this.read(name);
  }

  async #check(id: string, view: RecordView<Head>): Promise<void> {
    const later = (head: Head | null) =>
      head && { ...head, checkInMs: Math.min(2 * head.checkInMs, CHECK_MS.longest) };
    if (hasOutputKept(await this.tracker.records.findEarly(id)))
      return void (await this.#heads.update(id, later, view));
    if (view.value?.attempts.length) return this.#delete(id);
    await this.trim(id, 0);
    // A retry that has begun to write since has changed the version, and keeps its head.
    await this.#heads.deleteIf(id, view.record?.version ?? '');
  }

  /** The head stays for one more check, without its steps. A frozen worker may yet create a page, which nothing else would delete. */
  async #delete(id: string): Promise<void> {
    await this.#heads.update(id, (head) => head && { checkInMs: CHECK_MS.first, attempts: [] });
    await this.trim(id, 0);
  }
}
