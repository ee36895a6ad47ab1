import { isDate } from 'node:util/types';
import * as v from 'valibot';
import { NAME } from '../../contract/index.js';
import { describe } from '../../internal/describe.js';
import {
  type EntriesOf,
  finite,
  integer,
  knownOptions,
  must,
  oneOf,
  parseOptions,
} from '../../internal/options.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { adviceFor, type PushableJob } from '../../jobs/index.js';
import { errorText, parsePushOptions, type PushOptions, type QueueConnection } from '../../queue/index.js';
import { TIMER_PREFIX } from '../../state/index.js';
import { standardPattern, timingProblems, yearMistake } from './spelling.js';
import { nextTimeOf, offsetsOf, type TimingRule } from './timing.js';

/** What happens to the due times that pass while no worker runs. */
export type MissedPolicy = 'skip' | 'once' | 'all';

/** What happens at a due time while the schedule's previous job has not finished. */
export type OverlapPolicy = 'allow' | 'skip';

/** The options that all schedules have. Set either `cron` or `everySeconds`. */
export interface ScheduleSettings extends Pick<
  PushOptions,
  'queue' | 'priority' | 'maxAttempts' | 'backoff' | 'expiresInSeconds' | 'uniqueKey' | 'metadata' | 'group'
> {
  /** A cron pattern with five fields, or six if the first is the second. */
  readonly cron?: string;
  /** The IANA time zone of `cron`, such as "Europe/Berlin". Defaults to UTC. */
  readonly timeZone?: string;
  /** An interval in seconds, rounded to a millisecond. The first job is due one interval after the schedule was first stored. */
  readonly everySeconds?: number;
  /** Nothing is due before this time. An interval counts from it, so it is the first due time unless it has passed. */
  readonly startAt?: Date;
  /** Nothing is due after this time. */
  readonly endAt?: Date;
  /** The schedule ends after this many jobs, including those of `runNow()`. There is no limit by default. */
  readonly maxRuns?: number;
  /**
   * After downtime, `once` pushes a job for the latest due time, and `all` pushes one for each of the latest 1,000.
   * `skip` drops a due time that is more than 60 seconds old. Defaults to `once`.
   */
  readonly missed?: MissedPolicy;
  /** `skip` drops a due time while the previous job is waiting or running. Defaults to `allow`. */
  readonly overlap?: OverlapPolicy;
}

/**
 * A schedule for `QueueSchedules.upsert()`.
 *
 * @publicApi
 */
export interface ScheduleOptions<J extends PushableJob = PushableJob> extends ScheduleSettings {
  /** It is serialized once, and a copy is pushed at each due time. */
  readonly job: J;
}

/**
 * A schedule for `provideSchedules()`.
 *
 * @publicApi
 */
export interface ScheduleDeclaration<J extends PushableJob = PushableJob> extends ScheduleSettings {
  /** 1 to 200 printable ASCII characters. It identifies the schedule on its connection. */
  readonly name: string;
  /** Creates the job for a due time. It is also called once at boot, to check the job. */
  readonly job: (scheduledAt: Date) => J;
  /** Defaults to the job's connection, or else to `default`. */
  readonly connection?: string;
}

/** When a schedule fires, with the defaults filled in. */
export interface Rules extends TimingRule {
  readonly missed: MissedPolicy;
  readonly overlap: OverlapPolicy;
}

type Exception = new (message: string, options?: ErrorOptions) => Error;

export const MAX_NAME_LENGTH = 200;
export const NAME_PREFIX = must(
  `a string of up to ${MAX_NAME_LENGTH} printable ASCII characters`,
  v.pipe(v.string(), v.regex(/^[ -~]*$/), v.maxLength(MAX_NAME_LENGTH)),
);
export const SCHEDULE_NAME = must(
  `a string of 1 to ${MAX_NAME_LENGTH} printable ASCII characters that does not begin with "${TIMER_PREFIX}"`,
  v.pipe(
    v.string(),
    v.regex(/^[ -~]+$/),
    v.maxLength(MAX_NAME_LENGTH),
    v.check((name) => !name.startsWith(TIMER_PREFIX)),
  ),
);
export const MISSED = oneOf('skip', 'once', 'all');
export const OVERLAP = oneOf('allow', 'skip');
/** At most about 100 years. */
export const EVERY_SECONDS = finite('a number of seconds from 0.001 to 3200000000', 0.001, 3_200_000_000);
const TIME = v.pipe(
  must(
    'a valid Date',
    v.custom<Date>((value) => isDate(value) && value.getTime() >= 0 && value.getTime() <= 8e15),
  ),
  v.transform((date) => date.getTime()),
);

const PUSH_KEYS = [
  'queue',
  'priority',
  'maxAttempts',
  'backoff',
  'expiresInSeconds',
  'uniqueKey',
  'metadata',
  'group',
] as const;

const RULES = v.object({
  cron: v.optional(must('a cron pattern such as "0 3 * * *"', v.string())),
  timeZone: v.optional(must('an IANA time zone such as "Europe/Berlin"', v.custom<string>(isTimeZone))),
  everySeconds: v.optional(EVERY_SECONDS),
  startAt: v.optional(TIME),
  endAt: v.optional(TIME),
  maxRuns: v.optional(integer(0)),
  missed: v.optional(MISSED, 'once'),
  overlap: v.optional(OVERLAP, 'allow'),
} satisfies EntriesOf<Omit<ScheduleSettings, (typeof PUSH_KEYS)[number]>>);

export const DECLARATION = v.object({
  name: SCHEDULE_NAME,
  job: must('a function that returns a job, as in () => new BuildReport()', v.function(), { secret: true }),
  connection: v.optional(NAME),
} satisfies EntriesOf<Omit<ScheduleDeclaration, keyof ScheduleSettings>>);

function isTimeZone(value: unknown): boolean {
  return typeof value === 'string' && Number.isFinite(orUndefined(() => offsetsOf(value)(0)));
}

/** Validates everything but the cron pattern and `otherKeys`. `call` begins the error message. */
export function parseSettings(
  call: string,
  settings: ScheduleSettings,
  otherKeys: readonly string[],
  Exception: Exception,
): { readonly rules: Rules; readonly push: PushOptions } {
  const known = [...otherKeys, ...Object.keys(RULES.entries), ...PUSH_KEYS];
  parseOptions(call, knownOptions(known, { adviceFor }), settings, Exception);
  const {
    cron = null,
    timeZone,
    everySeconds = null,
    ...policies
  } = parseOptions(call, RULES, settings, Exception);
  if ((cron === null) === (everySeconds === null))
    throw new Exception(`${call}: set exactly one of cron and everySeconds.`);
  if (cron === null && timeZone !== undefined)
    throw new Exception(`${call}: timeZone has no effect on everySeconds. Remove it, or use cron.`);
  const push = parsePushOptions(call, Object.fromEntries(PUSH_KEYS.map((key) => [key, settings[key]])));
  return {
    rules: {
      cron: cron && standardPattern(cron),
      timeZone: cron === null ? null : (timeZone ?? 'UTC'),
      everySeconds,
      ...policies,
    },
    push: { ...push, track: true },
  };
}

/** Rejects a pattern that is invalid, is never due or does not fire as it reads, and warns of a doubtful timing. It loads the parser. */
export async function checkTiming(
  connection: QueueConnection,
  call: string,
  name: string,
  rules: Rules,
  Exception: Exception,
): Promise<void> {
  try {
    (await nextTimeOf(name, { ...rules, since: 0 }))(Date.now());
  } catch (cause) {
    const invalid = `cron must be a pattern such as "0 3 * * *", but got ${describe(rules.cron)}. ${errorText(cause).message}.`;
    throw new Exception(`${call}: ${yearMistake(rules.cron ?? '') ?? invalid}`, { cause });
  }
  for (const { message, isMistake } of await timingProblems(name, rules)) {
    if (isMistake) throw new Exception(`${call}: ${message}`);
    connection.warnOnce(`The schedule "${name}": ${message}`, message);
  }
}
