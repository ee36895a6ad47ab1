// The stored output of a job (ADR 0098). It has two kinds of records:
//
// | Record | Name                    | Holds                                               | Written                            |
// | ------ | ----------------------- | --------------------------------------------------- | ---------------------------------- |
// | Page   | `<id>:<number>`, from 0 | The pieces of a few milliseconds                    | Once, and only after the one before |
// | Head   | `kinetis:output:<id>`   | The last attempt of each step, and the next check   | Before the first page of an attempt |
//
// A page cannot know when its job's status will go, so it never expires. The head is a timer that deletes the pages after that.
import * as v from 'valibot';
import type { WireValue } from '../../contract/index.js';
import type { Ciphertext, Keyring } from '../../encryption/index.js';
import { NEW_VERSION, Records, type RecordView, type StateClient } from '../../state/index.js';

export const OUTPUT_KIND = 'output';
/** A reader that has fallen behind reads more pages at once, up to this many. */
const LONGEST_READ = 256;

/** Pieces that follow each other in one attempt of the job or of a step. */
export interface Segment {
  readonly attempt: number;
  readonly step?: string | undefined;
  /** Set if the pieces may quote a secret. See `secretsMarkOf()`. */
  readonly secrets?: string | undefined;
  readonly pieces: WireValue[];
}

/** The stored form, as JSON. */
export interface Page {
  /** Tells this output from that of another job, and from an earlier one of this job that was deleted. */
  readonly origin: string;
  /** Shows a writer whether a write without a response was its own. */
  readonly writer: string;
  /** The size of all pieces up to the end of this page. */
  readonly bytes: number;
  /** The attempt of its last piece. */
  readonly attempt: number;
  readonly segments: readonly Segment[] | Ciphertext;
}

export type NumberedPage = Page & { readonly number: number };

const SCHEMA = v.object({ origin: v.string(), bytes: v.number(), attempt: v.number() });

export function pageName(id: string, number: number): string {
  return `${id}:${number}`;
}

export function jobOfPage(name: string): string {
  return name.slice(0, name.indexOf(':'));
}

/** The purpose of a page's ciphertext. */
export function purposeOf(id: string, number: number): string {
  return `output ${pageName(id, number)}`;
}

/** @throws MissingEncryptionKeyException or DecryptionFailedException */
export function segmentsOf(keyring: Keyring, id: string, page: NumberedPage): readonly Segment[] {
  return keyring.decrypt(purposeOf(id, page.number), page.segments);
}

export class Pages extends Records<Page> {
  constructor(client: () => StateClient) {
    super(client, { kind: OUTPUT_KIND, schema: SCHEMA, keepsUnreadable: true, storage: () => null });
  }

  /** Returns false if another writer has that page. With `notifies`, readers that no longer poll quickly are woken. */
  async create(id: string, { number, ...page }: NumberedPage, notifies: boolean): Promise<boolean> {
    const listed = { group: id, position: -number };
    const outcome = await this.client.write(
      this.creationOf(pageName(id, number), page, { listed, notifies }),
    );
    if ('error' in outcome) throw outcome.error;
    if (outcome.status === 'applied') return true;
    const { now, current } = outcome;
    return (
      current?.version === NEW_VERSION && this.viewOf({ now, record: current }).value?.writer === page.writer
    );
  }

  /** Returns the pages from `first` on, as far as they exist. It reads at most `count`, and always a few. */
  async readFrom(id: string, first: number, count: number): Promise<NumberedPage[]> {
    const length = Math.min(Math.max(count, 2), LONGEST_READ);
    const reads = Array.from({ length }, (_, index) => this.read(pageName(id, first + index)));
    const pages: NumberedPage[] = [];
    for (const { value } of await Promise.all(reads)) {
      if (value === null) break;
      pages.push({ ...value, number: first + pages.length });
    }
    return pages;
  }

  async newest(id: string): Promise<NumberedPage | null> {
    const [view] = (await this.list(id, 1)).views;
    return view?.value ? { ...view.value, number: Number(view.id.slice(id.length + 1)) } : null;
  }

  protected override findToWatch(name: string): Promise<RecordView<Page>> {
    return this.read(name);
  }
}
