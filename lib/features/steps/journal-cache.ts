// A job that runs its children one after another is delivered once for each of them. Without this cache, each of those
// deliveries would transfer all pages before it.
//
// A copy proves nothing by itself. The worker that parks a job stores a digest of the pages and of its claim in the run record.
// The next worker adds the later pages to its copy, and uses the result only if that gives the same digest with the claim before
// its own. Any other delivery in between, a failover or a deletion therefore makes it read all pages.
import { createHash } from 'node:crypto';
import { inCleanContext } from '../../internal/clean-context.js';
import type { Journal, JournalCopy } from './journal.js';

/** A shorter journal is cheap to read. */
const MIN_PAGES = 8;
const MAX_JOURNAL_BYTES = 8 * 1_024 * 1_024;
const MAX_BYTES = 32 * 1_024 * 1_024;
const MAX_JOURNALS = 5_000;
/** Another worker may end the job, or it may be erased, and this process would not learn of that. */
const KEPT_MS = 3_600_000;

/** The journals of the jobs that this process has parked. Their values are as they are stored, so with a key they are encrypted. */
export class JournalCache {
  /** By job, oldest first. */
  readonly #entries = new Map<string, { readonly copy: JournalCopy; readonly expiry: NodeJS.Timeout }>();
  #bytes = 0;

  /** Keeps the journal of a job that is about to park, if that is worth it. Returns the digest for its run record. */
  keep(id: string, journal: Journal, claimId: string): string | undefined {
    const copy = copyOf(journal);
    if (copy === undefined) return undefined;
    this.take(id);
    const expiry = inCleanContext(() => this.#expiryOf(id));
    this.#entries.set(id, { copy, expiry });
    this.#bytes += copy.lines.length;
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= MAX_BYTES && this.#entries.size <= MAX_JOURNALS) break;
      this.take(oldest);
    }
    return digestOf(copy, claimId);
  }

  /** Removes the copy of a job's journal, and returns it. */
  take(id: string): JournalCopy | undefined {
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    clearTimeout(entry.expiry);
    this.#entries.delete(id);
    this.#bytes -= entry.copy.lines.length;
    return entry.copy;
  }

  clear(): void {
    for (const id of this.#entries.keys()) this.take(id);
  }

  /** A closure in `keep()` could hold on to the whole journal. */
  #expiryOf(id: string): NodeJS.Timeout {
    return setTimeout(() => this.take(id), KEPT_MS).unref();
  }
}

/** Whether the delivery with this claim has left exactly this journal. */
export function hasDigest(journal: Journal, claimId: string, digest: string | undefined): boolean {
  const copy = digest === undefined ? undefined : copyOf(journal);
  return copy !== undefined && digestOf(copy, claimId) === digest;
}

function copyOf(journal: Journal): JournalCopy | undefined {
  return journal.extent.length < MIN_PAGES ? undefined : journal.copy(MAX_JOURNAL_BYTES);
}

function digestOf({ lines, version }: JournalCopy, claimId: string): string {
  const digest = createHash('sha256').update(`${claimId}\n${version}\n`).update(lines).digest('base64url');
  return digest.slice(0, 22);
}
