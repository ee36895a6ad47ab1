import * as v from 'valibot';
import { NAME } from '../contract/index.js';
import { LONGEST_TIMER_MS } from '../internal/deadline.js';
import { type EntriesOf, finite, must, positive, strictOptions } from '../internal/options.js';
import { DEFAULT_CONNECTION } from '../queue/index.js';

/**
 * Options of `connectionCheck()`.
 *
 * @publicApi
 */
export interface ConnectionCheckOptions {
  /** The name of the connection. Defaults to `default`. */
  readonly connection?: string;
  /** How long the backend may take to respond, in milliseconds. Defaults to 1000. */
  readonly timeoutMs?: number;
}

/**
 * Options of `backlogCheck()`. Set at least one of the two limits.
 *
 * @publicApi
 */
export interface BacklogCheckOptions extends ConnectionCheckOptions {
  readonly queue: string;
  /** The maximum number of jobs that may wait for a worker. Delayed jobs are reported, but do not count. */
  readonly maxWaiting?: number;
  /** The maximum time that a job may wait for a worker, in seconds. */
  readonly maxOldestSeconds?: number;
}

/**
 * Options of `outboxCheck()`. `connection` is the one that has the `outbox` option.
 *
 * @publicApi
 */
export interface OutboxCheckOptions extends ConnectionCheckOptions {
  /** The maximum number of jobs that may wait for a relay. Defaults to no limit. */
  readonly maxWaiting?: number;
  /** The maximum time that a job may wait for a relay, in seconds. Defaults to 60. */
  readonly maxOldestSeconds?: number;
}

/**
 * Options of `liveWorkersCheck()`.
 *
 * @publicApi
 */
export interface LiveWorkersCheckOptions extends ConnectionCheckOptions {
  /** Defaults to `QueueAdmin.queues()`. */
  readonly queues?: readonly string[];
}

export const CONNECTION_CHECK = strictOptions({
  connection: v.optional(must('the name of a connection', v.string()), DEFAULT_CONNECTION),
  timeoutMs: v.optional(positive('milliseconds', LONGEST_TIMER_MS), 1_000),
} satisfies EntriesOf<ConnectionCheckOptions>);

export const SERVER_CHECK = strictOptions({ connection: CONNECTION_CHECK.entries.connection });

export const LIVE_WORKERS_CHECK = strictOptions({
  ...CONNECTION_CHECK.entries,
  queues: v.optional(must('an array of queue names', v.array(NAME))),
} satisfies EntriesOf<LiveWorkersCheckOptions>);

const LIMIT = v.optional(finite('a finite number of 0 or more', 0));

export const OUTBOX_CHECK = strictOptions({
  ...CONNECTION_CHECK.entries,
  maxWaiting: LIMIT,
  maxOldestSeconds: v.optional(LIMIT.wrapped, 60),
} satisfies EntriesOf<OutboxCheckOptions>);

export const BACKLOG_CHECK = v.pipe(
  strictOptions({
    ...CONNECTION_CHECK.entries,
    queue: NAME,
    maxWaiting: LIMIT,
    maxOldestSeconds: LIMIT,
  } satisfies EntriesOf<BacklogCheckOptions>),
  v.check(
    ({ maxWaiting, maxOldestSeconds }) => maxWaiting !== undefined || maxOldestSeconds !== undefined,
    'needs maxWaiting or maxOldestSeconds. Without a limit, the check would always be up.',
  ),
);

export type BacklogSettings = v.InferOutput<typeof BACKLOG_CHECK>;
