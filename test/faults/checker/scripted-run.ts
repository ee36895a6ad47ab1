import type { HistoryEntry, NewEntry, SettledOperation } from '../history/entries.js';
import { FENCED_LEASES } from '../targets/delivery-rules.js';
import type { RunFacts } from './evidence.js';
import { checkHistory } from './checker.js';
import type { Verdict } from './verdict.js';

const LEASE_SECONDS = 2;

/** RabbitMQ's rules: a delivery lasts as long as its channel. */
export const ON_A_CHANNEL = {
  ...FENCED_LEASES,
  fenced: false,
  leases: false,
  silenceSeconds: 2,
  confirmsAcks: false,
};

/** A hand-written history of three jobs. Its entries are one millisecond apart. */
export class ScriptedRun {
  readonly entries: HistoryEntry[] = [];
  facts: RunFacts;
  #nowUs = 1_000_000_000;
  #faults = 0;

  constructor(facts: Partial<RunFacts> = {}) {
    this.facts = {
      jobs: 3,
      leaseSeconds: LEASE_SECONDS,
      rules: FENCED_LEASES,
      expectedHits: [],
      leftovers: { ready: 0, delayed: 0, reserved: 0, failed: 0, failedIds: [] },
      ...facts,
    };
  }

  get nowUs(): number {
    return this.#nowUs;
  }

  write(process: string, entry: NewEntry): this {
    this.#nowUs += 1_000;
    this.entries.push({ atUs: this.#nowUs, process, ...entry });
    return this;
  }

  pass(seconds: number): this {
    this.#nowUs += seconds * 1_000_000;
    return this;
  }

  push(job: number, id = `id-${job}`): this {
    return this.write('pusher', { kind: 'push-try', job }).write('pusher', { kind: 'push-ok', job, id });
  }

  start(process: string, job: number, attempt = 1, id = `id-${job}`): this {
    return this.write(process, { kind: 'start', job, id, attempt });
  }

  end(process: string, job: number, attempt = 1, id = `id-${job}`): this {
    return this.write(process, { kind: 'end', job, id, attempt });
  }

  threw(process: string, job: number, attempt = 1): this {
    return this.write(process, { kind: 'threw', job, id: `id-${job}`, attempt });
  }

  settle(
    process: string,
    job: number,
    options: {
      readonly kind?: 'settle-ok' | 'settle-stale' | 'settle-unknown';
      readonly operation?: SettledOperation;
      readonly attempt?: number;
      readonly id?: string;
      readonly sentUs?: number;
    } = {},
  ): this {
    const { kind = 'settle-ok', operation = 'ack', attempt = 1, id = `id-${job}`, sentUs } = options;
    return this.write(process, { kind, id, attempt, operation, sentUs });
  }

  /** Records the start, the end and the ack of a delivery. */
  deliver(process: string, job: number, attempt = 1, id = `id-${job}`): this {
    return this.start(process, job, attempt, id)
      .end(process, job, attempt, id)
      .settle(process, job, { attempt, id });
  }

  fault(
    fault: Extract<NewEntry, { kind: 'fault' }>['fault'],
    of: string,
    more: { id?: string; detail?: string } = {},
  ): this {
    this.#faults += 1;
    return this.write('run', { kind: 'fault', fault, of, number: this.#faults, ...more });
  }

  healed(): this {
    return this.write('run', { kind: 'healed', number: this.#faults });
  }

  exit(of: string, code: number | null = 0, signal: string | null = null): this {
    return this.write('run', { kind: 'exit', of, code, signal });
  }

  verdict(): Verdict {
    return checkHistory(this.entries, this.facts);
  }

  /** The distinct names of the violated rules. */
  broken(): readonly string[] {
    return [...new Set(this.verdict().violations.map(({ rule }) => rule))];
  }
}

/** Pushes three jobs and completes two. The test continues with job 0. */
export function twoDone(facts: Partial<RunFacts> = {}): ScriptedRun {
  return new ScriptedRun(facts).push(0).push(1).push(2).deliver('worker-1', 1).deliver('worker-2', 2);
}
