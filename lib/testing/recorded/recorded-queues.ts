import { AssertionError } from 'node:assert';
import { isDeepStrictEqual } from 'node:util';
import {
  encodeArguments,
  type JobClass,
  type JobDefinition,
  jobDefinition,
  jobDefinitionOf,
  type JobInstance,
  rebuildJob,
} from '../../jobs/index.js';
import {
  type AnyJob,
  describeMatch,
  describePushes,
  isJob,
  type PushMatch,
  type PushTest,
  testOf,
} from './push-match.js';
import type { PushRecord, RecordedPush } from './push-record.js';

/** One job of a chain: its class, its wire name, or a job with the arguments that it is to have. */
export type ChainedJob = JobClass | JobInstance | string;

/**
 * What an application under test has pushed. An assertion that is not met throws an `AssertionError` of node:assert, which
 * says what was pushed instead, sensitive arguments redacted. A push that was refused, or was a duplicate, is none.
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

  /** A job was pushed, on whichever connection; by its class, or by its wire name. */
  pushed<J extends JobInstance>(job: JobClass<J>, match?: PushMatch<J>): PushedJobs<J>;
  pushed(job: string, match?: PushMatch): PushedJobs;
  pushed<J>(job: JobClass | string, match?: PushMatch<J>): PushedJobs<J> {
    const named = this.#named(job);
    if (named.pushes.length === 0) throw unmet(`${named.title}, came none`, this.#all(), this.pushed);
    if (match === undefined) return new PushedJobs<J>(named);
    const pushes = accepted(named, testOf(match, named.target, 'pushed()'));
    const title = named.title + describeMatch(match, named.target);
    if (pushes.length === 0) throw unmet(`${title}, came none`, named, this.pushed);
    return new PushedJobs<J>({ ...named, pushes, title });
  }

  /** Something was pushed on a queue. */
  pushedOn(queue: string): PushedJobs<AnyJob> {
    const all = this.#all();
    const pushes = all.pushes.filter((push) => push.queue === queue);
    const title = `a job on "${queue}"`;
    if (pushes.length === 0) throw unmet(`${title}, came none`, all, this.pushedOn);
    return new PushedJobs({ ...all, pushes, title });
  }

  /** No such job was pushed. */
  notPushed<J extends JobInstance>(job: JobClass<J>, match?: PushMatch<J>): void;
  notPushed(job: string, match?: PushMatch): void;
  notPushed<J>(job: JobClass | string, match?: PushMatch<J>): void {
    const named = this.#named(job);
    const { target } = named;
    const pushes = match === undefined ? named.pushes : accepted(named, testOf(match, target, 'notPushed()'));
    if (pushes.length === 0) return;
    const title = named.title + describeMatch(match, target);
    throw unmet(`no ${title}, came ${pushes.length}`, { record: this.#record, pushes }, this.notPushed);
  }

  /** Nothing was pushed at all. */
  nothingPushed(): void {
    const all = this.#all();
    if (all.pushes.length === 0) return;
    throw unmet(`nothing, came ${all.pushes.length}`, all, this.nothingPushed);
  }

  /** These jobs, and no others, were pushed as one chain, in this order. A push by itself is a chain of one. */
  chained(jobs: readonly ChainedJob[]): PushedJobs<AnyJob> {
    const all = this.#all();
    const pushes = all.pushes.filter((push) => !push.followUp && isChainOf(push, jobs));
    const title = `the chain ${jobs.map(nameOf).join(', then ')}`;
    if (pushes.length === 0) throw unmet(`${title}, came none`, all, this.chained);
    return new PushedJobs({ ...all, pushes, title });
  }

  /** Forgets what was pushed, and empties the queues: for tests that share one application. */
  clear(): Promise<void> {
    return this.#record.clear();
  }

  #all(): Selection {
    return { record: this.#record, pushes: this.#record.pushes, target: null, title: 'a job' };
  }

  #named(job: JobClass | string): Selection {
    const target = typeof job === 'string' ? this.#record.definitionOf(job) : jobDefinition(job);
    const title = typeof job === 'string' ? job : jobDefinition(job).name;
    const pushes = this.#record.pushes.filter((push) => push.job === title);
    return { record: this.#record, pushes, target, title };
  }
}

function nameOf(job: ChainedJob): string {
  return typeof job === 'string' ? job : definitionOf(job).name;
}

function definitionOf(job: JobClass | JobInstance): JobDefinition {
  return isJob(job) ? jobDefinitionOf(job) : jobDefinition(job);
}

function isChainOf(push: RecordedPush, jobs: readonly ChainedJob[]): boolean {
  const steps = [{ class: push.job, args: push.args }, ...push.chain];
  if (steps.length !== jobs.length) return false;
  return jobs.every((job, index) => {
    const step = steps[index];
    if (step?.class !== nameOf(job)) return false;
    return !isJob(job) || isDeepStrictEqual(encodeArguments(definitionOf(job), job).args, step.args);
  });
}

/** Some of the pushes of a record, and how they were chosen. */
export interface Selection {
  readonly record: PushRecord;
  readonly pushes: readonly RecordedPush[];
  /** The class that all of them have, null where they have several. */
  readonly target: JobDefinition | null;
  /** In words: "SendWelcomeEmail with priority 5". */
  readonly title: string;
}

/**
 * Pushes that an assertion has found, at least one. Each further step keeps those that fit, and throws an
 * `AssertionError` of node:assert when none does.
 *
 * @publicApi
 */
export class PushedJobs<J = AnyJob> {
  readonly #selection: Selection;

  constructor(selection: Selection) {
    this.#selection = selection;
  }

  /** As they travel, in the order in which they were pushed. */
  get pushes(): readonly RecordedPush[] {
    return this.#selection.pushes;
  }

  /** As a worker would rebuild them. Throws `JobReconstructionException` where it could not. */
  get jobs(): readonly J[] {
    const { record, pushes } = this.#selection;
    return pushes.map((push) => rebuildJob(record.definitionOf(push.job) as JobDefinition, push) as J);
  }

  /** Those on a queue. */
  pushedOn(queue: string): PushedJobs<J> {
    const found = this.#selection.pushes.filter((push) => push.queue === queue);
    return this.#narrowed(found, ` on "${queue}"`, this.pushedOn);
  }

  /** Those that look like this. */
  with(match: PushMatch<J>): PushedJobs<J> {
    const { target } = this.#selection;
    const found = accepted(this.#selection, testOf(match, target, 'with()'));
    return this.#narrowed(found, describeMatch(match, target), this.with);
  }

  /** Exactly so many are left. */
  times(count: number): PushedJobs<J> {
    const { pushes, title } = this.#selection;
    if (pushes.length === count) return this;
    throw unmet(`${count} of ${title}, came ${pushes.length}`, this.#selection, this.times);
  }

  #narrowed(pushes: readonly RecordedPush[], words: string, caller: (...args: never[]) => unknown) {
    const title = this.#selection.title + words;
    if (pushes.length === 0) throw unmet(`${title}, came none`, this.#selection, caller);
    return new PushedJobs<J>({ ...this.#selection, pushes, title });
  }
}

/** The pushes of a selection that a test accepts. */
export function accepted({ record, pushes }: Selection, test: PushTest): readonly RecordedPush[] {
  return pushes.filter((push) => test(push, record.definitionOf(push.job) as JobDefinition));
}

/** `caller` and what it called are left out of the stack, so that a runner shows the line of the test. */
export function unmet(
  expectation: string,
  { record, pushes }: Pick<Selection, 'record' | 'pushes'>,
  caller: (...args: never[]) => unknown,
): AssertionError {
  return new AssertionError({
    message: `Expected a push of ${expectation}.\n${describePushes(pushes, record)}`,
    stackStartFn: caller as () => void,
  });
}
