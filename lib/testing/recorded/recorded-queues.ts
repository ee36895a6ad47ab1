import { AssertionError } from 'node:assert';
import { isDeepStrictEqual } from 'node:util';
import {
  type AnyJobClass,
  encodeArguments,
  isJob,
  type JobClass,
  jobDefinition,
  type JobDefinition,
  jobDefinitionOf,
  type PushableJob,
  rebuildJob,
} from '../../jobs/index.js';
import {
  type AnyJob,
  describeMatch,
  describePushes,
  type PushMatch,
  type PushTest,
  testOf,
} from './push-match.js';
import type { PushRecord, RecordedPush } from './push-record.js';

/** A job in a chain: its class, its name, or an instance with the expected arguments. */
export type ChainedJob<J extends PushableJob = PushableJob> = JobClass<J> | J | string;

/**
 * Assertions on the pushes of an application under test. A failed assertion throws an `AssertionError` that lists the
 * actual pushes, with sensitive arguments redacted. Rejected and duplicate pushes are not recorded.
 *
 * @publicApi
 */
export class RecordedQueues {
  readonly #record: PushRecord;

  constructor(record: PushRecord) {
    this.#record = record;
  }

  /** Every push, in order. */
  get pushes(): readonly RecordedPush[] {
    return this.#record.pushes;
  }

  /** Asserts that a job of this class or name was pushed on any connection. */
  pushed<J extends PushableJob>(job: JobClass<J>, match?: PushMatch<J>): PushedJobs<J>;
  pushed(job: string, match?: PushMatch): PushedJobs;
  pushed<J>(job: AnyJobClass | string, match?: PushMatch<J>): PushedJobs<J> {
    const named = this.#named(job);
    if (named.pushes.length === 0)
      throw unmet(`a push of ${named.title}, but got none`, this.#all(), this.pushed);
    if (match === undefined) return new PushedJobs<J>(named);
    const pushes = accepted(named, testOf(match, named.target, 'pushed()'));
    return narrowed(named, pushes, named.title + describeMatch(match, named.target), this.pushed);
  }

  /** Asserts that any job was pushed on a queue. */
  pushedOn(queue: string): PushedJobs<AnyJob> {
    const all = this.#all();
    const pushes = all.pushes.filter((push) => push.queue === queue);
    return narrowed(all, pushes, `a job on "${queue}"`, this.pushedOn);
  }

  /** Asserts that no such job was pushed. */
  notPushed<J extends PushableJob>(job: JobClass<J>, match?: PushMatch<J>): void;
  notPushed(job: string, match?: PushMatch): void;
  notPushed<J>(job: AnyJobClass | string, match?: PushMatch<J>): void {
    const named = this.#named(job);
    const { target } = named;
    const pushes = match === undefined ? named.pushes : accepted(named, testOf(match, target, 'notPushed()'));
    if (pushes.length === 0) return;
    const title = named.title + describeMatch(match, target);
    throw unmet(`no push of ${title}, but got ${pushes.length}`, { ...named, pushes }, this.notPushed);
  }

  /** Asserts that no job was pushed. */
  nothingPushed(): void {
    const all = this.#all();
    if (all.pushes.length === 0) return;
    throw unmet(`no push, but got ${all.pushes.length}`, all, this.nothingPushed);
  }

  /** Asserts that exactly these jobs were pushed as one chain, in this order. A single push is a chain of one. */
  chained(jobs: readonly ChainedJob[]): PushedJobs<AnyJob> {
    const all = this.#all();
    const pushes = all.pushes.filter((push) => !push.followUp && isChainOf(push, jobs));
    return narrowed(all, pushes, `the chain ${jobs.map(nameOf).join(', then ')}`, this.chained);
  }

  /** Forgets the pushes, statuses and run-time schedules, and empties the queues. Use it between tests that share an application. */
  clear(): Promise<void> {
    return this.#record.clear();
  }

  #all(): Selection {
    return { record: this.#record, pushes: this.#record.pushes, target: null, title: 'a job' };
  }

  #named(job: AnyJobClass | string): Selection {
    const target = typeof job === 'string' ? this.#record.definitionOf(job) : jobDefinition(job);
    const title = typeof job === 'string' ? job : jobDefinition(job).name;
    // A schedule may have pushed a class that the application does not register.
    if (target !== null && this.#record.definitionOf(title) === null) this.#record.know(target);
    const pushes = this.#record.pushes.filter((push) => push.job === title);
    return { record: this.#record, pushes, target, title };
  }
}

function nameOf(job: ChainedJob): string {
  if (typeof job === 'string') return job;
  return (isJob(job) ? jobDefinitionOf(job) : jobDefinition(job)).name;
}

function isChainOf(push: RecordedPush, jobs: readonly ChainedJob[]): boolean {
  const links = [{ class: push.job, args: push.args }, ...push.chain];
  if (links.length !== jobs.length) return false;
  return jobs.every((job, index) => {
    const link = links[index];
    if (link?.class !== nameOf(job)) return false;
    return (
      !isJob(job) || isDeepStrictEqual(encodeArguments(jobDefinitionOf(job), job as object).args, link.args)
    );
  });
}

/** Some of the recorded pushes, and how they were selected. */
export interface Selection {
  readonly record: PushRecord;
  readonly pushes: readonly RecordedPush[];
  /** Their class, or null if they have several. */
  readonly target: JobDefinition | null;
  /** Describes the selection, such as "SendWelcomeEmail with priority 5". */
  readonly title: string;
}

/**
 * The pushes that an assertion found. Each further call keeps those that match, and throws an `AssertionError` if none
 * does.
 *
 * @publicApi
 */
export class PushedJobs<J = AnyJob> {
  readonly #selection: Selection;

  constructor(selection: Selection) {
    this.#selection = selection;
  }

  /** The serialized pushes, in order. */
  get pushes(): readonly RecordedPush[] {
    return this.#selection.pushes;
  }

  /** The jobs as a worker would rebuild them. Throws `JobReconstructionException` if it could not. */
  get jobs(): readonly J[] {
    const { record, pushes } = this.#selection;
    return pushes.map((push) => rebuildJob(record.definitionOf(push.job) as JobDefinition, push) as J);
  }

  /** Keeps the pushes on a queue. */
  pushedOn(queue: string): PushedJobs<J> {
    const found = this.#selection.pushes.filter((push) => push.queue === queue);
    return narrowed(this.#selection, found, `${this.#selection.title} on "${queue}"`, this.pushedOn);
  }

  /** Keeps the pushes that match. */
  with(match: PushMatch<J>): PushedJobs<J> {
    const { target, title } = this.#selection;
    const found = accepted(this.#selection, testOf(match, target, 'with()'));
    return narrowed(this.#selection, found, title + describeMatch(match, target), this.with);
  }

  /** Asserts that exactly this many pushes are left. */
  times(count: number): PushedJobs<J> {
    const { pushes, title } = this.#selection;
    if (pushes.length === count) return this;
    throw unmet(
      `${count} ${count === 1 ? 'push' : 'pushes'} of ${title}, but got ${pushes.length}`,
      this.#selection,
      this.times,
    );
  }
}

type Caller = (...args: never[]) => unknown;

/** Throws if no push of the selection is left. */
function narrowed<J>(from: Selection, pushes: readonly RecordedPush[], title: string, caller: Caller) {
  if (pushes.length === 0) throw unmet(`a push of ${title}, but got none`, from, caller);
  return new PushedJobs<J>({ ...from, pushes, title });
}

function accepted({ record, pushes }: Selection, test: PushTest): readonly RecordedPush[] {
  return pushes.filter((push) => test(push, record.definitionOf(push.job) as JobDefinition));
}

/** The stack ends above `caller`, so that a test runner shows the line of the test. */
function unmet(expectation: string, { record, pushes }: Selection, caller: Caller): AssertionError {
  return new AssertionError({
    message: `Expected ${expectation}.\n${describePushes(pushes, record)}`,
    stackStartFn: caller as () => void,
  });
}
