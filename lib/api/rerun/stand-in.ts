// A process without a job's class can still copy the job as it is. The status has what a push takes from the class.
import type { JobRecord } from '../../features/tracking/index.js';
import { DEFAULT_BACKOFF, type JobDefinition } from '../../jobs/index.js';
import type { PushRequest } from '../../queue/index.js';
import { rejected } from './rejected.js';

/** With its class, a copy gets the options that the class has today. */
export const COPY_WITHOUT_CLASS =
  "This process lacks the job's class, so a copy gets the attempts, backoff, priority, lease and expiry of the original job.";

/** It has no fields, because the stored arguments are pushed as they are. */
class StandIn {}

/** Returns a push of the job without its arguments. */
export function standInFor(id: string, record: JobRecord): Omit<PushRequest, 'call'> {
  const { name, queue, stepsSeconds, forCopy } = record;
  if (forCopy?.options === undefined) {
    throw rejected(
      'not-kept',
      id,
      `needs its class, because its status lacks its options. Call admin.rerun() in an application that has ${name} in provideJobs(…).`,
    );
  }
  const {
    maxAttempts = null,
    priority = 0,
    leaseSeconds = null,
    expiresInSeconds,
    relatives,
    backoff,
  } = forCopy.options;
  const definition: JobDefinition = {
    target: StandIn,
    name,
    aliases: [],
    relatives,
    queue,
    connection: null,
    maxAttempts,
    priority,
    leaseSeconds,
    expiresInSeconds,
    steps: stepsSeconds === undefined ? undefined : { deadlineSeconds: stepsSeconds },
    args: [],
    // A worker takes these from the real class.
    backoff: DEFAULT_BACKOFF,
    timeoutSeconds: null,
    hasHandle: false,
    inject: null,
    failedMethod: null,
  };
  return { job: new StandIn(), definition, options: backoff === undefined ? {} : { backoff } };
}
