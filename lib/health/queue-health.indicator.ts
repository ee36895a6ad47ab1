import { Inject, Injectable, Module } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import * as terminus from '@nestjs/terminus';
import {
  checkServers,
  diagnose,
  faultBehindWorkers,
  type HealthFinding,
  isFault,
  knownQueues,
  workersOf,
} from '../api/index.js';
import {
  InvalidQueueArgumentException,
  parseArgument,
  QueueConfigurationException,
  type QueueCounts,
} from '../contract/index.js';
import { Monitoring } from '../features/monitoring/index.js';
import { outboxOf } from '../features/outbox/index.js';
import { within } from '../internal/deadline.js';
import { checkPeer, type Peer } from '../internal/peer.js';
import { QueueApplication } from '../module/queue-application.js';
import { ConnectionDirectory, type QueueConnection, safeError } from '../queue/index.js';
import {
  BACKLOG_CHECK,
  type BacklogCheckOptions,
  type BacklogSettings,
  CONNECTION_CHECK,
  type ConnectionCheckOptions,
  LIVE_WORKERS_CHECK,
  type LiveWorkersCheckOptions,
  OUTBOX_CHECK,
  type OutboxCheckOptions,
  SERVER_CHECK,
} from './check-options.js';

const TERMINUS: Peer = {
  name: '@nestjs/terminus',
  supported: '^10 || ^11 || ^12',
  neededBy: 'QueueHealthIndicator',
  Exception: QueueConfigurationException,
};

/** `HealthIndicatorResult<Key>`, which has no type parameter in Terminus 10. */
type HealthResult<Key extends string> = Record<Key, terminus.HealthIndicatorResult[string]>;

/**
 * Health checks for `@nestjs/terminus`. A slow or unreachable backend is reported as down. An unknown connection or an
 * invalid option throws `InvalidQueueArgumentException`.
 *
 * @publicApi
 */
@Injectable()
export class QueueHealthIndicator {
  readonly #moduleRef: ModuleRef;

  // The token is explicit, so that the class also works without decorator metadata.
  constructor(@Inject(ModuleRef) moduleRef: ModuleRef) {
    checkPeer(TERMINUS);
    this.#moduleRef = moduleRef;
  }

  /** Up when the backend responds to a read. Use it for readiness, because pushes fail while it is down. */
  async connectionCheck<const Key extends string>(
    key: Key,
    options: ConnectionCheckOptions = {},
  ): Promise<HealthResult<Key>> {
    const { connection, timeoutMs } = parseArgument('connectionCheck()', CONNECTION_CHECK, options);
    const checked = this.#connection(connection);
    try {
      await within(timeoutMs, checked.ping());
    } catch (error) {
      return down(key, { connection, ...safeError(error) });
    }
    return up(key, { connection });
  }

  /**
   * Down when the server of the jobs, the state store or the outbox rejects a read or a write, is locked or does not respond.
   * It opens a connection and can take seconds, so use it for alerts and not for readiness.
   */
  async serverCheck<const Key extends string>(
    key: Key,
    options: Pick<ConnectionCheckOptions, 'connection'> = {},
  ): Promise<HealthResult<Key>> {
    const { connection } = parseArgument('serverCheck()', SERVER_CHECK, options);
    const servers = await checkServers(this.#connection(connection));
    const fault = servers.flatMap(({ findings }) => findings).find(isFault);
    if (fault) return down(key, { connection, ...detailsOfFault(fault) });
    const writesChecked = servers.every(({ report }) => !report?.write || report.write.status === 'ok');
    return up(key, { connection, writesChecked });
  }

  /**
   * Down when a queue exceeds `maxWaiting` or `maxOldestSeconds`. The result includes the job counts. Use it for alerts,
   * not for readiness: taking a web server out of service does not shorten a queue.
   */
  async backlogCheck<const Key extends string>(
    key: Key,
    options: BacklogCheckOptions,
  ): Promise<HealthResult<Key>> {
    const settings = parseArgument('backlogCheck()', BACKLOG_CHECK, options);
    return this.#checkBacklog(key, this.#connection(settings.connection), settings);
  }

  /**
   * Down when jobs wait too long in the outbox of a connection, because no worker relays them or the broker is down. Like
   * `backlogCheck()`, it includes the job counts and is meant for alerts.
   */
  async outboxCheck<const Key extends string>(
    key: Key,
    options: OutboxCheckOptions = {},
  ): Promise<HealthResult<Key>> {
    const settings = parseArgument('outboxCheck()', OUTBOX_CHECK, options);
    const connection = this.#connection(settings.connection);
    const outbox = outboxOf(connection);
    if (outbox !== null) return this.#checkBacklog(key, outbox, { ...settings, queue: outbox.queue });
    throw new InvalidQueueArgumentException(
      `outboxCheck(): ${connection.description} has no outbox. Name the connection that has the \`outbox\` option.`,
    );
  }

  /**
   * Down when a queue has ready jobs that do not move, and no live worker in any process. It needs `monitoring`, and is meant
   * for alerts. It takes a second longer while it watches such a queue.
   */
  async liveWorkersCheck<const Key extends string>(
    key: Key,
    options: LiveWorkersCheckOptions = {},
  ): Promise<HealthResult<Key>> {
    const {
      connection,
      timeoutMs,
      queues: named,
    } = parseArgument('liveWorkersCheck()', LIVE_WORKERS_CHECK, options);
    const checked = this.#connection(connection);
    let queues: string[];
    try {
      const [workers, all] = await within(
        timeoutMs,
        Promise.all([checked.feature(Monitoring).workers(), named ?? knownQueues(checked)]),
      );
      const unwatched = all.filter((queue) => workersOf(queue, workers).length === 0);
      const findings = await within(
        timeoutMs + 1_000,
        diagnose(checked, { queues: unwatched, observeSeconds: 1 }),
      );
      queues = findings.filter(({ cause }) => cause === 'no-worker').map(({ queue }) => queue);
    } catch (error) {
      if (error instanceof QueueConfigurationException && !checked.settings.monitoring) throw error;
      return down(key, { connection, ...safeError(error) });
    }
    if (queues.length === 0) return up(key, { connection });
    let fault: HealthFinding | undefined;
    try {
      fault = await within(timeoutMs, faultBehindWorkers(checked, queues[0]));
    } catch {
      const message = `The jobs of ${queues.join(', ')} wait, and no monitored worker reports. The check of the server did not finish within ${timeoutMs} ms.`;
      return down(key, { connection, queues, cause: 'unchecked', message });
    }
    if (fault) return down(key, { connection, queues, ...detailsOfFault(fault) });
    return down(key, {
      connection,
      queues,
      message: `No monitored worker fetches the jobs of ${queues.join(', ')}.`,
    });
  }

  async #checkBacklog<Key extends string>(
    key: Key,
    checked: Pick<QueueConnection, 'counts'>,
    options: BacklogSettings,
  ): Promise<HealthResult<Key>> {
    const { connection, queue, timeoutMs, maxWaiting, maxOldestSeconds } = options;
    let counts: QueueCounts;
    try {
      counts = await within(timeoutMs, checked.counts(queue));
    } catch (error) {
      return down(key, { connection, queue, ...safeError(error) });
    }
    const { ready: waiting, delayed, reserved, failed, oldestReadySeconds: oldestSeconds, paused } = counts;
    const details = {
      connection,
      queue,
      waiting,
      delayed,
      reserved,
      failed,
      ...(counts.parked ? { parked: counts.parked } : {}),
      oldestSeconds,
      paused,
      ...(maxWaiting === undefined ? {} : { maxWaiting }),
      ...(maxOldestSeconds === undefined ? {} : { maxOldestSeconds }),
    };
    const problem = exceededLimit(counts, options);
    if (problem === null) return up(key, details);
    const message = paused ? `${problem} The queue is paused. Resume it with QueueAdmin.` : problem;
    return down(key, { ...details, message });
  }

  /**
   * Down when a worker of this application has failed, or when none was started and `workerFactory` did not return false. Use
   * it for liveness: a failed worker does not end the process, and only a restart starts it again.
   */
  workerCheck<const Key extends string>(key: Key): HealthResult<Key> {
    const { running, result } = this.#moduleRef.get(QueueApplication, { strict: false }).workers;
    if (running) return up(key, {});
    if (result !== null)
      return down(key, { exitCode: result.exitCode, message: 'The worker has stopped. Check the logs.' });
    const message =
      'No worker runs in this application. Set `worker` in KinetisQueueModule, or check the health port of the worker process.';
    return down(key, { message });
  }

  #connection(name: string): QueueConnection {
    return this.#moduleRef.get(ConnectionDirectory, { strict: false }).get(name);
  }
}

/**
 * Provides `QueueHealthIndicator`. Import it together with `TerminusModule`.
 *
 * @publicApi
 */
@Module({ providers: [QueueHealthIndicator], exports: [QueueHealthIndicator] })
export class KinetisQueueHealthModule {}

function up<Key extends string>(key: Key, details: object): HealthResult<Key> {
  return { [key]: { ...details, status: 'up' } } as HealthResult<Key>;
}

function down<Key extends string>(key: Key, details: object): HealthResult<Key> {
  const result = { [key]: { ...details, status: 'down' } } as HealthResult<Key>;
  if ('HealthIndicatorService' in terminus) return result;
  // Terminus 10 treats every returned result as healthy. A check must throw to be down.
  const HealthCheckError: new (message: string, causes: object) => Error = Reflect.get(
    terminus,
    'HealthCheckError',
  );
  throw new HealthCheckError(`The health check "${key}" failed.`, result);
}

/** Leaves out the finding's message, which can quote the server. A health route may have no login. */
function detailsOfFault({ topic, cause }: HealthFinding): { cause: string; message: string } {
  return { cause, message: `The ${topic} failed its check. \`npx kinetis-queue doctor\` says why.` };
}

/** Describes the limit that the queue exceeds, or returns null. An unknown age counts as too old. */
function exceededLimit(counts: QueueCounts, options: BacklogSettings): string | null {
  const { maxWaiting = Infinity, maxOldestSeconds } = options;
  if (counts.ready > maxWaiting) return `More than ${maxWaiting} jobs are waiting.`;
  if (maxOldestSeconds === undefined || counts.ready === 0) return null;
  if (counts.oldestReadySeconds === null)
    return 'Jobs are waiting, and this backend does not report their age. Use maxWaiting instead of maxOldestSeconds.';
  if (counts.oldestReadySeconds <= maxOldestSeconds) return null;
  return `A job has been waiting for more than ${maxOldestSeconds} seconds.`;
}
