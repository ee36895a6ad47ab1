import type { JobProgress } from '../connection/queue-binding.js';
import type { Untyped } from '../names/untyped.js';
import type { InstalledJob, InstalledJobIfNamed, MissingMember } from './installed-job.js';
import { Job as JobClass } from './job.js';

/** The members of the class that the type leaves out, or declares differently. */
type Replaced = 'debounceId' | 'discard' | 'getFailedChildrenValues' | 'setActivity' | 'storeProgress';

/** These members are optional, so that the jobs of an older BullMQ fit. They are untyped, so that their use needs no check. */
type Optional = MissingMember<Omit<JobClass, Replaced>>;

type Members<Data, Result, Name extends string, Progress extends JobProgress> = Omit<
  JobClass<Data, Result, Name, Progress>,
  Replaced | Optional
> &
  Partial<Record<Optional, Untyped>> & {
    /** BullMQ 5's name for `deduplicationId`. */
    readonly debounceId?: string | undefined;
    /**
     * Call `discard()` in the processor, and a failure of that attempt is not retried. The jobs of BullMQ 6 lack it but must
     * fit this type, so it is optional. It is untyped, so that a call needs no check.
     */
    discard?: Untyped;
    /** The earlier name of `getIgnoredChildrenFailures()`. It is optional, so that a mock of a job need not have it. */
    getFailedChildrenValues?: Untyped;
  };

/**
 * A job as BullMQ shows it. BullMQ's jobs fit this type, which lets it override the parameter of `WorkerHost.process()`. They do not
 * fit a narrower `Name` than `string`, so the type then extends the `Job` of the installed BullMQ instead.
 *
 * @publicApi
 */
export type Job<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
  Progress extends JobProgress = JobProgress,
> = Members<Data, Result, Name, Progress> & InstalledJobIfNamed<Data, Result, Name, Progress>;

/** An instance of the class, which must also fit the type `Job`. */
export type JobInstance<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
  Progress extends JobProgress = JobProgress,
> = JobClass<Data, Result, Name, Progress> &
  InstalledJob<Data, Result, Name, Progress> & {
    /** It is untyped, because with `exactOptionalPropertyTypes` our getter would not fit the field of BullMQ 5. */
    readonly debounceId?: Untyped;
  };

interface JobConstructor extends Omit<typeof JobClass, 'prototype' | 'fromId' | 'fromJSON'> {
  new <
    Data = Untyped,
    Result = Untyped,
    Name extends string = string,
    Progress extends JobProgress = JobProgress,
  >(
    ...args: ConstructorParameters<typeof JobClass<Data, Result, Name, Progress>>
  ): JobInstance<Data, Result, Name, Progress>;
  prototype: JobInstance<Untyped, Untyped, Untyped, Untyped>;
  fromId<Data = Untyped, Result = Untyped, Name extends string = string>(
    ...args: Parameters<typeof JobClass.fromId>
  ): Promise<Job<Data, Result, Name> | undefined>;
  /** Rebuilds a job from the result of `asJSON()`. */
  fromJSON(...args: Parameters<typeof JobClass.fromJSON>): Job;
}

/** The class of every job. */
export const Job = JobClass as unknown as JobConstructor;
