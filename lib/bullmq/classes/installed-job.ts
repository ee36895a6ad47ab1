// `WorkerHost.process()` of `@nestjs/bullmq` is declared with BullMQ's `Job`, a class with protected members. An override may
// narrow that parameter, for example to one job name, only with a type that is derived from that class. So such a `Job`
// includes the type of the installed BullMQ. Nothing of BullMQ is loaded at run time.
// oxlint-disable typescript/ban-ts-comment -- Only a JSDoc comment reaches the declarations, and its error is not always there.
/** @ts-ignore BullMQ is an optional peer. */
import type * as bullmq from 'bullmq';
import type { JobsOptions, KeepJobs } from '../jobs/job-options.js';
import type { Untyped } from '../names/untyped.js';

/** True if BullMQ is not installed, because its exports are then `any`, or if `bullmq` re-exports this package. */
type IsMissing = 'useKinetisQueue' extends keyof typeof bullmq ? true : false;

/** The methods of BullMQ's `Job` that throw here. */
type Rejected =
  | 'changePriority'
  | 'extendLock'
  | `moveTo${'Completed' | 'Failed' | 'WaitingChildren'}`
  | `remove${'ChildDependency' | 'UnprocessedChildren'}`
  | 'addJob'
  | 'asJSONSandbox'
  | 'toFlowEntry';

/** Each of these fits BullMQ's method, but a call does not compile, and the error shows the type of `this`. */
type Uncallable = Record<
  Rejected & keyof bullmq.Job,
  (this: 'not supported by @kinetis/nestjs-queue/bullmq', ...args: Untyped[]) => Untyped
>;

/** @ts-ignore Both bases have the rejected methods. The first base wins. */
interface BullMQJob<Data, Result, Name extends string, Progress>
  extends Uncallable, bullmq.Job<Data, Result, Name> {
  /** BullMQ 5 has no type parameter for the progress. */
  updateProgress(progress: Progress): Promise<void>;
}

/** The `Job` of the installed BullMQ. Without BullMQ, it adds nothing to an intersection. */
export type InstalledJob<Data, Result, Name extends string, Progress> = IsMissing extends true
  ? unknown
  : BullMQJob<Data, Result, Name, Progress>;

/** No plain object fits a class with protected members. So a job with any name stays apart, and its mocks need no cast. */
export type InstalledJobIfNamed<Data, Result, Name extends string, Progress> = IsMissing extends true
  ? unknown
  : string extends Name
    ? unknown
    : BullMQJob<Data, Result, Name, Progress>;

// With any name, BullMQ's type of job must fit ours. The next two types make room for older versions of BullMQ.

/** The members of our job that the installed BullMQ lacks, such as `moveToWait()` in 5.30. */
export type MissingMember<OwnJob> = IsMissing extends true ? never : Exclude<keyof OwnJob, keyof bullmq.Job>;

/** The type of `job.opts`. Up to BullMQ 5.65, a retention may have neither `age` nor `count`. */
export type ShownOptions = IsMissing extends true
  ? JobsOptions
  : bullmq.KeepJobs extends KeepJobs
    ? JobsOptions
    : Omit<JobsOptions, 'removeOnComplete' | 'removeOnFail'> & {
        removeOnComplete?: Untyped;
        removeOnFail?: Untyped;
      };
