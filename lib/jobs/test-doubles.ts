// Some test doubles call `handle()` on each job, and others expect jobs without it. Only `any` suits both, but a call must
// keep its checks. So a method declares `Use extends Usage = 'call'`: a call gets the default, while a spy, a fake and
// `Parameters<>` get the constraint.
import type { DefinedJob, JobInstance } from './job-definition.js';

/** Who reads the signature of a method. An application never needs to name it. */
export type Usage = 'call' | 'test double';

/** `Call` in a call, and `Double` in a test double. */
// oxlint-disable-next-line typescript/no-explicit-any -- no narrower type suits every test double
export type ByUsage<Use extends Usage, Call, Double = any> = { call: Call; 'test double': Double }[Use];

/** `T` in a call, and `any` in a test double. */
export type InCall<Use extends Usage, T> = ByUsage<Use, T> | ByUsage<Use, never, SomeJobs>;

/** A hand-written fake can use both `instanceof` and properties only if one part of its type is bound by a union of objects. */
type SomeJobs = JobInstance | (JobInstance & DefinedJob);
