// What an application needs to store a run-time schedule again with a change.
import { type JobBody, QueueConfigurationException } from '../../contract/index.js';
import { openArguments, whyLocked } from '../../encryption/index.js';
import { groupOf, type JobDefinition, rebuildJob } from '../../jobs/index.js';
import { type QueueConnection, withoutUndefined } from '../../queue/index.js';
import type { JobTemplate } from '../../state/index.js';
import type { ScheduleSettings } from './schedule-options.js';
import type { Plan } from './schedule-record.js';

interface ExactSchedule extends Pick<JobBody, 'metadata'> {
  readonly args: Record<string, unknown>;
  readonly options: ScheduleSettings;
}

/** It throws instead of returning a stored form or `[encrypted]`, which the caller would store again as the real value. */
export function exactSchedule(
  connection: QueueConnection,
  plan: Plan,
  { header, body }: JobTemplate,
): ExactSchedule {
  const definition = definitionOf(connection, body);
  const args = openArguments(connection.keyring, body.args);
  const locked = whyLocked(connection.keyring, args);
  if (locked) throw locked;
  const job = rebuildJob(definition, { ...body, args });
  const { metadata, backoff } = body;
  // A value that the class gives is left out, so that it follows the class and the new arguments.
  const options = withoutUndefined({
    ...timingOf(plan),
    queue: plan.followsJob ? undefined : plan.queue,
    priority: unlessSame(header.priority, definition.priority),
    maxAttempts: unlessSame(body.maxAttempts, definition.maxAttempts),
    expiresInSeconds: unlessSame(body.expiresInSeconds ?? null, definition.expiresInSeconds ?? null),
    group: unlessSame(body.group ?? null, groupOf(definition, job)?.toString() ?? null),
    backoff,
    metadata,
  });
  return {
    args: Object.fromEntries(definition.args.map(({ property }) => [property, Reflect.get(job, property)])),
    metadata,
    options: options as ScheduleSettings,
  };
}

function definitionOf({ registry }: QueueConnection, body: JobBody): JobDefinition {
  const definition = registry?.().find(body.class);
  if (definition) return definition;
  throw new QueueConfigurationException(
    `get(): showArgs needs the class of the job ${body.class} to decode its arguments, but this process does not register ` +
      'it. Add the class to provideJobs(), or pass it to handle() of a client from connectQueue().',
  );
}

function timingOf({ cron, timeZone, everySeconds, startAt, endAt, maxRuns, missed, overlap }: Plan) {
  return {
    ...(cron === null ? { everySeconds } : { cron, timeZone }),
    startAt: startAt === undefined ? undefined : new Date(startAt),
    endAt: endAt === undefined ? undefined : new Date(endAt),
    maxRuns,
    missed,
    overlap,
  };
}

function unlessSame<Value>(stored: Value, ofClass: Value): Value | undefined {
  return stored === ofClass ? undefined : stored;
}
