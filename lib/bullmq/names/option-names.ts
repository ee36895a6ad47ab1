// The names of the options that BullMQ 5, BullMQ 6 or @nestjs/bullmq knows, whether or not they have an effect here.
import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument } from '../../contract/index.js';
import { nearMiss } from '../../internal/near-miss.js';
import { knownOptions } from '../../internal/options.js';

const namesIn = (text: string): string[] => text.trim().split(/\s+/);

const KEEP = namesIn('age count limit');
const DEDUPLICATION = namesIn('id ttl extend replace reschedule keepLastIfActive');
const REPEAT = namesIn(`
  pattern tz utc every offset limit startDate endDate currentDate nthDayOfWeek immediately count key jobId prevMillis`);
const JOB = namesIn(`
  timestamp priority delay attempts backoff lifo removeOnComplete removeOnFail keepLogs stackTraceLimit sizeLimit repeat
  repeatJobKey jobId parent prevMillis debounce deduplication failParentOnFailure continueParentOnFailure
  ignoreDependencyOnFailure removeDependencyOnFailure telemetry transaction`);

const INSIDE_JOB_OPTIONS = new Map([
  ['backoff', namesIn('type delay jitter')],
  ['removeOnComplete', KEEP],
  ['removeOnFail', KEEP],
  ['deduplication', DEDUPLICATION],
  ['debounce', DEDUPLICATION],
]);

/** The names that the native API and other schedulers have for the same options. */
const OTHER_NAMES = new Map(
  Object.entries({ delaySeconds: 'delay', maxAttempts: 'attempts', timeZone: 'tz', timezone: 'tz' }),
);

/** Programs pass one object to all classes, so each class accepts the options of the others. */
const CLASS_OPTIONS = v.pipe(
  knownOptions(
    namesIn(`
      connection blockingConnection sharedConnection prefix telemetry skipVersionCheck skipWaitingForReady settings
      defaultJobOptions jobsAddedMetricAttributes streams skipMetasUpdate autorun lastEventId blockingTimeout
      name concurrency limiter metrics maximumRateLimitDelay maxStartedAttempts maxStalledCount stalledInterval
      removeOnComplete removeOnFail skipStalledCheck skipLockRenewal drainDelay lockDuration lockRenewTime runRetryDelay
      useWorkerThreads workerForkOptions workerThreadsOptions
      configKey processors forceDisconnectOnShutdown extraOptions backendFactory`),
  ),
  v.looseObject({
    settings: v.nullish(knownOptions(namesIn('backoffStrategy repeatStrategy repeatKeyHashAlgorithm'))),
    limiter: v.nullish(knownOptions(namesIn('max duration'))),
  }),
);

export function checkClassOptionNames(subject: string, options: object): void {
  const { defaultJobOptions, removeOnComplete, removeOnFail } = parseArgument(
    subject,
    CLASS_OPTIONS,
    options,
  );
  checkJobOptionNames(subject, { removeOnComplete, removeOnFail });
  checkJobOptionNames(`${subject}: defaultJobOptions`, defaultJobOptions);
}

/** Call it only for new options. A stored job must still run, whatever its options are. */
export function checkJobOptionNames(call: string, options: unknown): void {
  assertNotMisspelled(call, options, JOB);
  for (const [key, names] of INSIDE_JOB_OPTIONS) assertNotMisspelled(call, Object(options)[key], names, key);
}

export function checkRepeatOptionNames(call: string, repeat: unknown): void {
  assertNotMisspelled(call, repeat, REPEAT);
}

/** BullMQ stores an application's own keys with a job, so only a key that resembles an option is rejected. */
function assertNotMisspelled(
  call: string,
  options: unknown,
  names: readonly string[],
  parent?: string,
): void {
  if (typeof options !== 'object' || options === null) return;
  for (const key in options) {
    if (names.includes(key)) continue;
    const meant = OTHER_NAMES.get(key) ?? nearMiss(key, names);
    if (meant === null || !names.includes(meant)) continue;
    throw new InvalidQueueArgumentException(
      `${call}: ${parent ? `${parent}.` : ''}${key} is an unknown option. Did you mean ${meant}? Put your own values in the job's data.`,
    );
  }
}
