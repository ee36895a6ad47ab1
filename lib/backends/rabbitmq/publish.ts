import {
  ConnectionFailed,
  type NewJob,
  PublishNotConfirmedException,
  QueueException,
  type StoreOutcome,
  UnserializableJobException,
} from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import { type Connection, waitForQueueStart } from './connection.js';
import { UNAVAILABLE } from './declarations.js';
import { type Route, routeOf } from './delays.js';
import { brokerText, isMissing, isNack, isTimeout, translateError } from './errors.js';
import { levelOf, type MessageContent, messageIdOf, newHeaders, publishProperties } from './message.js';
import type { PublishResult } from './publish-channel.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import type { Session } from './session.js';
import { deadQueueName, quorumDeadQueueName, workQueueName } from './topology.js';

export interface MessageToSend extends MessageContent {
  readonly queue: string;
  readonly to: 'work' | 'dead';
  readonly delaySeconds: number;
  readonly level: number | undefined;
  /** Set for a new job, whose headers have no id. */
  readonly jobId?: string;
}

type SendOutcome = Exclude<StoreOutcome, { status: 'duplicate' }>;

interface Attempt {
  readonly outcome: SendOutcome;
  readonly retry: 'never' | 'once' | 'until-started';
}

export function messageOf(job: NewJob, maxPriority: number | null): MessageToSend {
  return {
    queue: job.queue,
    to: 'work',
    delaySeconds: job.delaySeconds,
    content: Buffer.from(job.body),
    contentType: 'application/json',
    jobId: job.id,
    headers: newHeaders(job.header),
    level: levelOf(job.header, maxPriority),
  };
}

/**
 * Declares the route of a message, publishes it and waits for the confirmation. A message that was certainly not stored is
 * sent again while `isWanted`: after declaring a deleted queue, reconnecting, or waiting for a quorum queue to start.
 * Rejects only for an internal error.
 */
export async function sendMessage(
  connection: Connection,
  action: string,
  message: MessageToSend,
  isWanted: () => boolean = () => true,
): Promise<SendOutcome> {
  let last = await sendOnce(connection, action, message);
  if (last.retry === 'never') return last.outcome;
  const giveUpAt = performance.now() + connection.settings.confirmTimeoutMs;
  for (let tries = 1; last.retry === 'until-started' && isWanted(); tries += 1) {
    if (!(await waitForQueueStart(tries, giveUpAt)) || !isWanted()) break;
    last = await sendOnce(connection, action, message);
  }
  if (last.retry === 'once' && isWanted()) last = await sendOnce(connection, action, message);
  return last.outcome;
}

async function sendOnce(connection: Connection, action: string, message: MessageToSend): Promise<Attempt> {
  try {
    const session = await connection.session();
    const {
      route,
      isQuorum,
      confirmBy = Infinity,
    } = await declareRoute(connection.settings, session, message);
    const messageId = messageIdOf(randomText(6, 'base64url'), message.jobId);
    const result = await (route.exchange === '' ? session.direct : session.delayed).publish({
      exchange: route.exchange,
      routingKey: route.routingKey,
      content: message.content,
      confirmBy,
      properties: publishProperties(messageId, message, message.level),
    });
    if (result.status === 'returned' || (result.status === 'unknown' && isMissing(result.cause)))
      session.declarations.forget(message.queue);
    return attemptOf(action, result, isQuorum, session.alarm);
  } catch (cause) {
    // Connecting or declaring failed, so nothing was published.
    const error = translateError(cause, action);
    if (!(error instanceof QueueException)) throw error;
    const retry = error instanceof ConnectionFailed && !isTimeout(cause) ? 'once' : 'never';
    return { outcome: { status: 'refused', error }, retry };
  }
}

/** Chooses the route of a message and declares it. `isQuorum` is the type of the queue that the message enters. */
async function declareRoute(
  settings: RabbitMqSettings,
  session: Session,
  message: MessageToSend,
): Promise<{ readonly route: Route; readonly isQuorum: boolean; readonly confirmBy?: number }> {
  const { declarations } = session;
  const { queue, delaySeconds } = message;
  if (message.to === 'dead') {
    const isQuorum = await declarations.quorumDeadQueue(queue);
    if (!isQuorum) await declarations.classicDeadQueue(queue);
    const workQueue = workQueueName(settings.queuePrefix, queue);
    const routingKey = isQuorum ? quorumDeadQueueName(workQueue) : deadQueueName(workQueue);
    return { route: { exchange: '', routingKey, topology: [], confirmWithinMs: null }, isQuorum };
  }
  const route = routeOf(settings, queue, delaySeconds);
  const declaredAt = await (delaySeconds > 0
    ? declarations.delayRoute(queue, route)
    : declarations.workQueue(queue));
  // The ladder is replicated, so it replaces a hold queue whose node is down.
  if (declaredAt === UNAVAILABLE) return declareRoute({ ...settings, delays: 'ladder' }, session, message);
  if (route.confirmWithinMs === null) return { route, isQuorum: settings.queueType === 'quorum' };
  return { route, isQuorum: false, confirmBy: Number(declaredAt) + route.confirmWithinMs };
}

/** Decides whether the message may have been stored, and whether to send it again. */
function attemptOf(action: string, result: PublishResult, isQuorum: boolean, alarm: string | null): Attempt {
  if (result.status === 'confirmed') return { outcome: { status: 'applied' }, retry: 'never' };
  if (result.status === 'oversized') {
    const error = new UnserializableJobException(
      `${action}: the job has ${result.bytes} bytes, but RabbitMQ's max_message_size is ${result.limit} bytes. ` +
        'It was not stored. Store large data elsewhere and pass a reference, or raise the limit.',
    );
    return { outcome: { status: 'refused', error }, retry: 'never' };
  }
  const { status, cause } = result;
  const failed = (outcome: 'refused' | 'unknown', problem: string): SendOutcome => {
    const advice =
      outcome === 'refused'
        ? 'The job was not stored, so it is safe to try again.'
        : 'The job may have been stored, so sending it again can create a duplicate.';
    const error = new PublishNotConfirmedException(
      `${action}: ${problem}${describeAlarm(alarm)}. ${advice}`,
      { cause },
    );
    return { status: outcome, error };
  };
  if (status !== 'unknown') {
    const problem = {
      returned: 'RabbitMQ returned the message, because its queue no longer exists',
      overdue: 'the message could not be sent to RabbitMQ in time',
      unsent: `the message could not be sent to RabbitMQ (${brokerText(cause)})`,
    }[status];
    return { outcome: failed('refused', problem), retry: isTimeout(cause) ? 'never' : 'once' };
  }
  if (isNack(cause)) {
    // A quorum queue rejects a message while it is full or starting. A classic queue may have stored it and then crashed.
    const outcome = failed(isQuorum ? 'refused' : 'unknown', 'RabbitMQ rejected the message (nack)');
    return { outcome, retry: isQuorum ? 'until-started' : 'never' };
  }
  const reason = cause === undefined ? 'in time' : `(${brokerText(cause)})`;
  return { outcome: failed('unknown', `RabbitMQ did not confirm the message ${reason}`), retry: 'never' };
}

/** The broker's reason is such as "low on disk". */
function describeAlarm(alarm: string | null): string {
  return alarm === null ? '' : `. It blocks publishing because of an alarm (${alarm})`;
}
