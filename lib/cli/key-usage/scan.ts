// Counts the stored data of each encryption key. A ciphertext begins with its key's id, so this needs no key and no knowledge
// of the fields. It sends one request at a time.
import { pagesOf } from '../../api/index.js';
import { ServerRefused } from '../../contract/index.js';
import { keyIdOf } from '../../encryption/index.js';
import { within } from '../../internal/deadline.js';
import { safeError } from '../../queue/failure-of.js';
import type { QueueConnection } from '../../queue/index.js';
import type { DataKind, StoredData } from './data-kinds.js';
import { type Gap, placesOf, type StoredText, type TextSource } from './sources.js';

/** Ends the nonce and tag of a ciphertext. The key's id begins this many characters before it. */
const HEAD_END = '==:';
const HEAD_LENGTH = 47;

const FIRST_PAGE_SIZE = 20;
const REQUEST_TIMEOUT_MS = 30_000;

/** Work is measured in small jobs. A request counts as 20 of them, and so do 20 KB. */
const WORK_PER_REQUEST = 20;
const CHARACTERS_PER_WORK = 1_000;
/** The limit while nothing shows that a key was ever used. */
const SAMPLE_WORK = 1_000;
const QUICK_WORK = 50_000;
const QUICK_MS = 5_000;

export interface ScanOptions {
  readonly queues: readonly string[];
  /** Whether this command or a worker has a key. */
  readonly expectsKeys: boolean;
  readonly isFull: boolean;
  readonly stop: AbortSignal;
}

/** The stored data that needs one key. */
export class KeyUse {
  readonly kinds = new Map<DataKind, { count: number; latest: number | null; queues: Set<string> }>();
  #hasOwnData = false;

  add({ kind, time, queue, mayBeForeign }: StoredData): void {
    const total = this.kinds.getOrInsertComputed(kind, () => ({ count: 0, latest: null, queues: new Set() }));
    total.count += 1;
    if (typeof time === 'number') total.latest = Math.max(total.latest ?? time, time);
    if (kind === 'foreign') return;
    this.#hasOwnData ||= !mayBeForeign;
    if (queue !== undefined) total.queues.add(queue);
  }

  get queues(): Set<string> {
    return new Set(this.kinds.values().flatMap(({ queues }) => queues));
  }

  /** Whether the key seems to be that of another connection. */
  get isForeign(): boolean {
    return this.kinds.has('foreign') && !this.#hasOwnData;
  }
}

export interface KeyUsage {
  /** By key id. */
  readonly uses: ReadonlyMap<string, KeyUse>;
  /** It is empty if everything was read. */
  readonly gaps: readonly Gap[];
  readonly isCutShort: boolean;
}

/** Never rejects. An error leaves a gap. */
export async function scanKeyUsage(connection: QueueConnection, options: ScanOptions): Promise<KeyUsage> {
  const scan = new Scan(options);
  const sources: TextSource[] = [];
  for (const { label, open } of placesOf(connection, options.queues)) {
    for (const found of (await scan.attempt(label, open())) ?? []) {
      if ('read' in found) sources.push(found);
      else scan.addGap(found);
    }
  }
  const isCutShort = await scan.read(sources);
  return { uses: scan.uses, gaps: [...scan.gaps.values()], isCutShort };
}

class Scan {
  readonly uses = new Map<string, KeyUse>();
  readonly gaps = new Map<string, Gap>();
  readonly #options: ScanOptions;
  readonly #startedAt = performance.now();
  #work = 0;

  constructor(options: ScanOptions) {
    this.#options = options;
  }

  addGap(gap: Gap): void {
    this.gaps.getOrInsert(gap.label, gap);
  }

  /** Returns null after an error. */
  async attempt<Result>(label: string, request: Promise<Result>): Promise<Result | null> {
    try {
      return await within(REQUEST_TIMEOUT_MS, request);
    } catch (error) {
      this.addGap({ label, ...explanationOf(error) });
      return null;
    }
  }

  /** The lists take turns, so that a long one does not hide the others. Returns whether it has stopped early. */
  async read(sources: readonly TextSource[]): Promise<boolean> {
    const unfinished = new Map(sources.map((source) => [source, pagesOf(source.read, FIRST_PAGE_SIZE)]));
    const begun = new Set<TextSource>();
    while (unfinished.size > 0) {
      for (const [source, pages] of unfinished) {
        if (this.#isSpent()) {
          await this.#sampleNewest(begun.intersection(unfinished));
          return true;
        }
        begun.add(source);
        // After an error, the other lists of that place could each take as long to fail.
        const page = this.gaps.has(source.label)
          ? null
          : (await this.attempt(source.label, pages.next()))?.value;
        if (!page || page.next === null) unfinished.delete(source);
        const texts = page?.jobs ?? [];
        this.#work += workOf(texts);
        for (const { keyId, data } of await ciphertextsIn(texts)) this.#useOf(keyId).add(data);
      }
    }
    return false;
  }

  /** A key that has just come into use is at the far end of a long list. These jobs may have been counted already. */
  async #sampleNewest(sources: Iterable<TextSource>): Promise<void> {
    for (const { label, readNewest } of sources) {
      if (readNewest === undefined || this.gaps.has(label) || this.#options.stop.aborted) continue;
      const found = await ciphertextsIn((await this.attempt(label, readNewest(FIRST_PAGE_SIZE))) ?? []);
      const unseen = found.filter(({ keyId, data }) => !this.uses.get(keyId)?.kinds.has(data.kind));
      for (const { keyId, data } of unseen) this.#useOf(keyId).add(data);
    }
  }

  #useOf(keyId: string): KeyUse {
    return this.uses.getOrInsertComputed(keyId, () => new KeyUse());
  }

  #isSpent(): boolean {
    const { expectsKeys, isFull, stop } = this.#options;
    if (stop.aborted) return true;
    // A slow server must not end a small scan early.
    if (isFull || this.#work < SAMPLE_WORK) return false;
    if (!expectsKeys && this.uses.size === 0) return true;
    return this.#work >= QUICK_WORK || performance.now() - this.#startedAt > QUICK_MS;
  }
}

function workOf(texts: readonly StoredText[]): number {
  return texts.reduce(
    (work, { body }) => work + Math.ceil(body.length / CHARACTERS_PER_WORK),
    WORK_PER_REQUEST,
  );
}

/** Returns one entry for each key of each text. */
async function ciphertextsIn(texts: readonly StoredText[]): Promise<{ keyId: string; data: StoredData }[]> {
  const found = texts.flatMap((text) =>
    [...keyIdsIn(text.body)].map(async (keyId) => ({ keyId, data: await text.describe() })),
  );
  return Promise.all(found);
}

function keyIdsIn(text: string): Set<string> {
  const ids = new Set<string>();
  for (let at = text.indexOf(HEAD_END, HEAD_LENGTH); at >= 0; at = text.indexOf(HEAD_END, at + 1)) {
    const id = keyIdOf(text.slice(at - HEAD_LENGTH, at + HEAD_END.length));
    if (id !== undefined) ids.add(id);
  }
  return ids;
}

function explanationOf(error: unknown): Omit<Gap, 'label'> {
  if (error instanceof ServerRefused && error.isForbidden === true) {
    const fix = "grant this command's user permission to read it. A state store on Redis needs +hscan";
    return { reason: 'a permission is missing', fix };
  }
  return { reason: `a request failed with ${safeError(error).error}`, fix: 'run `doctor` again' };
}
