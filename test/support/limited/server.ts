import { OutcomeUnknown, ServerRefused, type StoreOutcome } from '../../../lib/contract/index.js';

/** The outcome of an entry whose request failed. */
export type Answer = Extract<StoreOutcome, { readonly error: Error }>;

/** A simulated server connection whose next request can be made to fail. */
export class Server {
  readonly #batchSize: number;
  #silence: 'request' | 'answer' | null = null;
  #refuses: number | null = null;

  constructor(batchSize: number) {
    this.#batchSize = batchSize;
  }

  /** Drops the next request or its response. */
  silence(lost: 'request' | 'answer'): void {
    this.#silence = lost;
  }

  /** Rejects only the entry at this index of the next request. */
  refuse(entry: number): void {
    this.#refuses = entry;
  }

  /** Sends entries in batches of the server's maximum size, and returns an outcome for each. */
  async send<T, A extends { readonly status: string }>(
    entries: readonly T[],
    apply: (entry: T) => Promise<A>,
  ): Promise<(A | Answer)[]> {
    const answers: (A | Answer)[] = [];
    for (let from = 0; from < entries.length; from += this.#batchSize) {
      answers.push(...(await this.#request(entries.slice(from, from + this.#batchSize), apply)));
    }
    return answers;
  }

  async #request<T, A extends { readonly status: string }>(
    entries: readonly T[],
    apply: (entry: T) => Promise<A>,
  ): Promise<(A | Answer)[]> {
    const silence = this.#silence;
    const refused = this.#refuses;
    this.#silence = null;
    this.#refuses = null;
    const answers: (A | Answer)[] = [];
    for (const [index, entry] of entries.entries()) {
      if (refused === index) answers.push({ status: 'refused', error: new ServerRefused('Throttled.') });
      else if (silence === 'request') answers.push(unanswered());
      else answers.push(await apply(entry));
    }
    return silence === 'answer' ? entries.map(unanswered) : answers;
  }
}

function unanswered(): Answer {
  return { status: 'unknown', error: new OutcomeUnknown('The server did not respond.') };
}
