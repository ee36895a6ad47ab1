import type { WireObject } from '../../contract/index.js';
import type { ArgumentPlan } from '../arguments/argument-plan.js';
import { REDACTED } from '../arguments/schema-output.js';
import { forEachSecret, forEachText, textsIn } from './argument-secrets.js';
import { findInAnyEncoding } from './encodings.js';
import { hiddenParts } from './hidden-parts.js';
import { Redactor } from './redactor.js';
import { MIN_LENGTH, QUOTED_LENGTH, type Secret, SecretIndex, spellingsOf } from './secret-index.js';
import { forEachNamedString } from './usual-names.js';

/** Puts `[redacted]` in place of each secret. */
export type Redact = (text: string) => string;

export const UNREDACTED: Redact = (text) => text;

/** The decrypted arguments of a job. If its class is null, all of them count as sensitive. */
export interface JobArguments {
  readonly definition: { readonly args: readonly ArgumentPlan[] } | null;
  readonly args: WireObject;
}

/** For a display of a job whose class is unknown. Only the producer's encryption and the usual names then tell a secret. */
export const NO_MARKS: JobArguments['definition'] = { args: [] };

/**
 * The secrets that a delivery knows, which every output of that delivery leaves out. They are:
 *
 * - the marked arguments of its job, and those that arrived encrypted
 * - the same of the other jobs of its chunk, which share this object
 * - the values of its sensitive steps
 * - the secrets of other jobs, in the results and errors that it has received
 *
 * The arguments are read only when a text needs it, so a job that reports nothing pays nothing.
 */
export class Secrets {
  /** Called with the secrets that are new in each received result. */
  declare onReceived?: (secrets: readonly string[]) => void;
  readonly #jobs: readonly JobArguments[];
  #marked: SecretIndex | undefined;
  #named: SecretIndex | undefined;
  #received: Set<string> | undefined;
  #hasAdded = false;
  #stored: Redactor | undefined;
  #shown: Redactor | undefined;

  constructor(jobs: readonly JobArguments[] = []) {
    this.#jobs = jobs;
  }

  static of(definition: JobArguments['definition'], args: WireObject): Secrets {
    return new Secrets([{ definition, args }]);
  }

  /** Redacts for all of them at once. One after another, a short secret could break up a longer one, whose rest would then show. */
  static forDisplayOfAll(all: readonly Secrets[]): Redact {
    const redactor = new Redactor([...new Set(all)].flatMap((each) => [each.#markedIndex, each.#namedIndex]));
    return (text) => redactor.redact(text);
  }

  get isEmpty(): boolean {
    return this.#markedIndex.size === 0;
  }

  get hasUsualNames(): boolean {
    return this.#namedIndex.size > 0;
  }

  /** For what is stored: errors, results, progress and the job's log. */
  get forStorage(): Redact {
    return (text) => (this.#stored ??= new Redactor([this.#markedIndex])).redact(text);
  }

  /** For logs, traces and displays. It also hides the arguments that have the usual names of secrets. */
  get forDisplay(): Redact {
    return (text) => (this.#shown ??= new Redactor([this.#markedIndex, this.#namedIndex])).redact(text);
  }

  /** The secrets that have come from other jobs. */
  get received(): readonly string[] {
    return [...(this.#received ?? [])];
  }

  get hasReceived(): boolean {
    return this.#received !== undefined;
  }

  get hasAny(): boolean {
    return !this.isEmpty || this.hasUsualNames;
  }

  /** Whether it has secrets that the arguments of one job do not tell. */
  get hasMoreThanArguments(): boolean {
    return this.#hasAdded || this.hasReceived || (this.#jobs.length > 1 && this.hasAny);
  }

  /** Like `forDisplay`, for a text that may end in the middle of a secret of the arguments. */
  forDisplayOfStart(start: string): string {
    const text = this.forDisplay(start);
    let cut = MIN_LENGTH - 1;
    const check = (secret: Secret): void => {
      for (const spelling of spellingsOf(secret))
        for (let length = Math.min(spelling.length, QUOTED_LENGTH); length > cut; length -= 1)
          if (text.endsWith(spelling.slice(0, length))) cut = length;
    };
    for (const { definition, args } of this.#jobs) {
      forEachSecret(definition?.args ?? null, args, check);
      forEachNamedString(args, check);
    }
    return cut < MIN_LENGTH ? text : text.slice(0, -cut) + REDACTED;
  }

  /** Adds the strings and numbers in a value. */
  add(value: unknown): void {
    this.#hasAdded = true;
    const index = this.#markedIndex;
    forEachText(value, (text) => index.add(text));
  }

  /** Adds the secrets in another job's result, which are the parts that its redacted copy hides. */
  receiveResult(exact: unknown, shown: unknown): void {
    this.receive(hiddenParts(exact, shown));
  }

  receive(secrets: Iterable<string>): void {
    const added = [...secrets].filter((secret) => !this.#received?.has(secret));
    if (added.length === 0) return;
    const received = (this.#received ??= new Set());
    for (const secret of added) {
      received.add(secret);
      this.#markedIndex.add(secret);
    }
    this.onReceived?.(added);
  }

  /** Call when a job has been rebuilt. A custom codec may have made secrets that an earlier reading did not see. */
  readAgain(definition: JobArguments['definition'], args: WireObject): void {
    const index = this.#marked;
    if (index !== undefined && definition?.args.some(({ codec }) => codec.isCustom))
      forEachSecret(definition.args, args, (text) => index.add(text));
  }

  /** Returns the secrets that stored data quotes. */
  foundIn(value: unknown): string[] {
    const found = new Set<string>();
    const note = (form: string): [] => {
      for (const span of this.#markedIndex.spansIn(form)) found.add(form.slice(...span));
      return [];
    };
    if (!this.isEmpty) for (const text of textsIn(value)) findInAnyEncoding(text, note);
    return [...found];
  }

  get #markedIndex(): SecretIndex {
    return (this.#marked ??= this.#indexOf(({ definition, args }, add) =>
      forEachSecret(definition?.args ?? null, args, add),
    ));
  }

  get #namedIndex(): SecretIndex {
    return (this.#named ??= this.#indexOf(({ args }, add) => forEachNamedString(args, add)));
  }

  #indexOf(read: (job: JobArguments, add: (secret: Secret) => void) => void): SecretIndex {
    const index = new SecretIndex();
    for (const job of this.#jobs) read(job, (secret) => index.add(secret));
    return index;
  }
}
