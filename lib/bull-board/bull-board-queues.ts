import type { BaseAdapter } from '@bull-board/api/dist/queueAdapters/base.js';
import type { INestApplicationContext } from '@nestjs/common';
import * as v from 'valibot';
import { Queue } from '../api/index.js';
import { LIMIT, NAME, parseArgument, QueueConfigurationException } from '../contract/index.js';
import { outboxOf } from '../features/outbox/index.js';
import { BOOLEAN, type EntriesOf, must, strictOptions } from '../internal/options.js';
import { checkPeer, type Peer } from '../internal/peer.js';
import { QueueApplication } from '../module/queue-application.js';
import { ConnectionDirectory, DEFAULT_CONNECTION } from '../queue/index.js';
import { watchedQueues } from '../worker/index.js';
import { BoardGuard } from './board-guard.js';
import { BoardQueue } from './board-queue.js';
import { BoardState, ScheduleList } from './board-state.js';
import { JobPresenter } from './job-presenter.js';
import { QueueBoardAdapter } from './queue-board.adapter.js';

export const BULL_BOARD: Peer = {
  name: '@bull-board/api',
  // The adapter extends a class that Bull Board does not document, so even a minor version may break it.
  supported: '~9.10 || ~9.11 || ~9.12 || ~9.13 || ~9.14 || ~9.15 || ~9.16',
  neededBy: 'bullBoardQueues()',
  Exception: QueueConfigurationException,
};

/**
 * Options of `bullBoardQueues()`.
 *
 * @publicApi
 */
export interface BullBoardOptions {
  /** The connections to show. Defaults to all. */
  readonly connections?: readonly string[];
  /** Queues to show in addition to those of registered jobs, by connection name: `{ ledger: ['invoices'] }`. */
  readonly queues?: Readonly<Record<string, readonly string[]>>;
  /** Disables every action, such as retry, remove and pause. Defaults to false. */
  readonly readOnly?: boolean;
  /** Shows job metadata, which is not redacted. Defaults to false. */
  readonly showMetadata?: boolean;
  /** Truncates each value to this many characters, and a whole job to ten times as many. Defaults to 1000. */
  readonly maxTextLength?: number;
  /** How long to wait for a backend before its queues are marked as unavailable, in milliseconds. Defaults to 10000. */
  readonly timeoutMs?: number;
}

/** Unknown options are rejected, because a misspelled one could expose what it was meant to hide. */
export const BOARD_OPTIONS = strictOptions({
  connections: v.nullish(must('an array of connection names', v.array(v.string()))),
  queues: v.nullish(
    must('an object that lists queue names by connection name', v.record(v.string(), v.array(NAME))),
    {},
  ),
  readOnly: v.optional(BOOLEAN, false),
  showMetadata: v.optional(BOOLEAN, false),
  maxTextLength: v.optional(LIMIT, 1_000),
  timeoutMs: v.optional(LIMIT, 10_000),
} satisfies EntriesOf<BullBoardOptions>);

/**
 * Returns the `queues` for `createBullBoard()`: the queues of all registered jobs, outboxes, and those in the `queues` option. No
 * backend is read until Bull Board is opened. `@Sensitive()` arguments are redacted, and so are all arguments of a job
 * whose class is not registered.
 *
 * Throws `InvalidQueueArgumentException` for an unknown connection or an invalid option.
 *
 * @example createBullBoard({ queues: bullBoardQueues(app), serverAdapter })
 * @publicApi
 */
export function bullBoardQueues(
  app: Pick<INestApplicationContext, 'get'>,
  options: BullBoardOptions = {},
): BaseAdapter[] {
  checkPeer(BULL_BOARD);
  const settings = parseArgument('bullBoardQueues()', BOARD_OPTIONS, options);
  const directory = app.get(ConnectionDirectory, { strict: false });
  const { registry } = app.get(QueueApplication, { strict: false }).jobs;
  const presenter = new JobPresenter(registry, settings);
  const connections = settings.connections?.map((name) => directory.get(name)) ?? directory.all();
  const extraQueues = new Map(
    Object.entries(settings.queues).map(([name, queues]) => [directory.get(name), queues]),
  );
  return connections.flatMap((connection) => {
    const registered = watchedQueues(registry, connection.name, DEFAULT_CONNECTION);
    const extra = extraQueues.get(connection) ?? [];
    const outboxes = directory
      .all()
      .map(outboxOf)
      .flatMap((outbox) => (outbox?.name === connection.name ? outbox.queue : []));
    const facade = new Queue(connection, directory);
    const schedules = connection.hasStateStore ? new ScheduleList(facade) : null;
    return [...new Set([...registered, ...extra, ...outboxes])].map((name) => {
      const subject = `queue "${name}" of connection "${connection.name}"`;
      const queue = new BoardQueue(name, facade, new BoardGuard(subject, settings.timeoutMs));
      const storeGuard = new BoardGuard(`the state store for ${subject}`, settings.timeoutMs);
      const state = schedules && new BoardState(name, facade, storeGuard, schedules);
      return new QueueBoardAdapter(queue, state, presenter, settings.readOnly);
    });
  });
}
