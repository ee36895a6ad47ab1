// An erasure notes its jobs before it changes any. Cancelling changes a job's state and times, and a child or an error sample may
// not match by itself, so a second call could not find them all again.
import * as v from 'valibot';
import { keptFor, UNFINISHED_SECONDS } from '../../features/tracking/index.js';
import { uniqueText } from '../../internal/random.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import { assertWritten, NEW_VERSION, Records } from '../../state/index.js';
import type { Target } from './selection.js';
import type { Links } from './sightings.js';

/** A page stays far below the size of a record. */
const PAGE_SIZE = 500;

type Mark = readonly [id: string, queue: string, links: Links];

/** The pages of marks of one filter. A page is never rewritten, so calls at the same time lose none. */
export class Marks {
  readonly #pages: Records<readonly Mark[]>;
  readonly #group: string;
  readonly #names: string[] = [];
  readonly #marked = new Set<string>();

  constructor(connection: QueueConnection, filterHash: string) {
    this.#group = filterHash;
    this.#pages = new Records<readonly Mark[]>(() => connection.state('erase()'), {
      kind: `erasure:${connection.storedName}`,
      schema: v.array(v.tuple([v.string(), v.string(), v.object({})])),
      storage: () => ({ expires: keptFor(UNFINISHED_SECONDS), listed: { group: filterHash, position: 0 } }),
    });
  }

  /** Returns the jobs that other calls have marked, unless it has returned their page before. */
  async read(): Promise<Mark[]> {
    const pages: (readonly Mark[])[] = [];
    await this.#pages.forEach(this.#group, (name, { value }) => {
      if (this.#names.includes(name)) return;
      this.#names.push(name);
      pages.push(value ?? []);
    });
    for (const [id] of pages.flat()) this.#marked.add(id);
    return pages.flat();
  }

  async add(targets: readonly Target[]): Promise<void> {
    this.#names.push(...(await this.#write(targets.filter(({ id }) => !this.#marked.has(id)))));
  }

  /** Ends the call, and keeps only these marks. */
  async keepOnly(targets: readonly Target[]): Promise<void> {
    await this.#write(targets);
    const deletions = this.#names.map((name) =>
      this.#pages.client.write({ kind: this.#pages.kind, name, ifVersion: NEW_VERSION, put: null }),
    );
    assertWritten(await Promise.all(deletions));
  }

  async #write(targets: readonly Target[]): Promise<string[]> {
    const names: string[] = [];
    for (const part of inParts(targets, { maxCount: PAGE_SIZE })) {
      const name = `${this.#group}:${uniqueText()}`;
      const marks = part.map(({ id, queue, links }): Mark => [id, queue, links]);
      assertWritten([await this.#pages.client.write(this.#pages.creationOf(name, marks))]);
      names.push(name);
      for (const { id } of part) this.#marked.add(id);
    }
    return names;
  }
}
