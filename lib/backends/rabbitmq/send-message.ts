import {
  ConnectionFailed,
  PublishNotConfirmedException,
  QueueException,
  UnserializableJobException,
} from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import type { BrokerSession } from './broker-session.js';
import { brokerText, isMissing, isTimeout, translateError } from './broker-errors.js';
import type { Published } from './confirmed-writes.js';
import type { RabbitMqBackendParts } from './rabbitmq-backend-parts.js';
import { pauseForStart } from './starting-queue.js';
import {
  deadQueueName,
  type MessageHeaders,
  messageIdOf,
  publishProperties,
  quorumDeadQueueName,
  type Route,
  routeOf,
  type TopologySettings,
  workQueueName,
} from './topology/index.js';
import { UNAVAILABLE } from './unreplicated-queues.js';

/** A message and where it is to go: to its queue, now or after a delay, or to the dead letters of its queue. */
export interface MessageToSend {
  readonly queue: string;
  readonly to: 'work' | 'dead';
  readonly delaySeconds: number;
  readonly content: Buffer;
  /** Where the headers do not name the job. */
  readonly jobId?: string;
  readonly headers: MessageHeaders | undefined;
  readonly level: number | undefined;
  /** null for bytes of which nothing is known. */
  readonly contentType?: string | null;
}

/** `refused`: certainly not stored. */
export type Sent =
  | { readonly status: 'applied' }
  | { readonly status: 'refused'; readonly error: Error }
  | { readonly status: 'unknown'; readonly error: Error };

/**
 * What became of a publish. `untaken`: a quorum queue refused it, so it is certainly not stored: it does so where its process
 * does not run yet, or where it is full. A classic queue may have stored what is refused when its process ends.
 */
type Attempt = Published | { readonly status: 'untaken'; readonly cause: unknown };

/**
 * Declares what the message needs on its way, publishes it, and waits for the confirmation. What was certainly not stored
 * is published once more, while `isWanted`: a queue that was deleted is declared again, a connection that was lost is
 * opened again, a quorum queue that starts is waited for. Rejects for defects only.
 */
export async function sendMessage(
  parts: RabbitMqBackendParts,
  action: string,
  message: MessageToSend,
  isWanted: () => boolean = () => true,
): Promise<Sent> {
  let last = await sendOnce(parts, action, message);
  if (last.again === null) return last.sent;
  const giveUpAt = performance.now() + parts.settings.confirmTimeoutMs;
  for (let tries = 1; last.again === 'when it runs' && isWanted(); tries += 1) {
    if (!(await pauseForStart(tries, giveUpAt)) || !isWanted()) break;
    last = await sendOnce(parts, action, message);
  }
  if (last.again !== 'at once' || !isWanted()) return last.sent;
  return (await sendOnce(parts, action, message)).sent;
}

async function sendOnce(
  parts: RabbitMqBackendParts,
  action: string,
  message: MessageToSend,
): Promise<{ readonly sent: Sent; readonly again: 'at once' | 'when it runs' | null }> {
  try {
    const session = await parts.publishing.session();
    const published = await publishOver(parts, session, message);
    if (published.status === 'confirmed') return { sent: { status: 'applied' }, again: null };
    if (isGone(published)) session.declarations.forget(message.queue);
    return { sent: failed(action, published), again: againAfter(published) };
  } catch (error) {
    // Nothing was published: no connection, or something that could not be declared.
    const translated = translateError(error, action);
    if (!(translated instanceof QueueException)) throw translated;
    const again = translated instanceof ConnectionFailed && !isTimeout(error) ? 'at once' : null;
    return { sent: { status: 'refused', error: translated }, again };
  }
}

function againAfter(attempt: Attempt): 'at once' | 'when it runs' | null {
  const { status } = attempt;
  if (status === 'unknown') return null;
  if (status === 'oversized' || ('cause' in attempt && isTimeout(attempt.cause))) return null;
  return status === 'untaken' ? 'when it runs' : 'at once';
}

/** Whether something that was declared on the way of the message is not there any more. */
function isGone(published: Attempt): boolean {
  if (published.status === 'unknown') return isMissing(published.cause);
  return published.status === 'returned';
}

async function publishOver(
  { settings }: RabbitMqBackendParts,
  session: BrokerSession,
  message: MessageToSend,
): Promise<Attempt> {
  const { jobId, level, headers, contentType } = message;
  const { route, isQuorum, confirmBy = Infinity } = await declareRoute(settings.topology, session, message);
  const messageId = messageIdOf(randomText(6, 'base64url'), jobId);
  const channel = route.exchange === '' ? session.direct : session.delayed;
  const published = await channel.publish({
    exchange: route.exchange,
    routingKey: route.routingKey,
    content: message.content,
    confirmBy,
    properties: publishProperties({ messageId, headers, level, contentType }),
  });
  if (published.status !== 'unknown' || !isNack(published.cause)) return published;
  return isQuorum ? { status: 'untaken', cause: published.cause } : published;
}

/** Chooses the route of a message and declares it. `isQuorum` is the type of the queue that the message enters. */
async function declareRoute(
  topology: TopologySettings,
  session: BrokerSession,
  message: MessageToSend,
): Promise<{ readonly route: Route; readonly isQuorum: boolean; readonly confirmBy?: number }> {
  const { declarations } = session;
  const { queue, delaySeconds } = message;
  if (message.to === 'dead') {
    const isQuorum = await declarations.quorumDead(queue);
    if (!isQuorum) await declarations.dead(queue);
    const routingKey = (isQuorum ? quorumDeadQueueName : deadQueueName)(
      workQueueName(topology.prefix, queue),
    );
    return { route: { exchange: '', routingKey, waits: [], confirmWithinMs: null }, isQuorum };
  }
  const route = routeOf(topology, queue, delaySeconds);
  const declaredAt = await (delaySeconds > 0 ? declarations.wait(queue, route) : declarations.work(queue));
  // The ladder is replicated, so it stands in for a hold queue whose node is down.
  if (declaredAt === UNAVAILABLE) return declareRoute({ ...topology, delays: 'ladder' }, session, message);
  if (route.confirmWithinMs === null) return { route, isQuorum: topology.queueType === 'quorum' };
  return { route, isQuorum: false, confirmBy: Number(declaredAt) + route.confirmWithinMs };
}

function failed(action: string, published: Exclude<Attempt, { status: 'confirmed' }>): Sent {
  if (published.status === 'oversized') {
    const error = new UnserializableJobException(
      `${action}: the job has ${published.bytes} bytes, but RabbitMQ's max_message_size is ${published.limit} bytes. ` +
        'It was not stored. Store large data elsewhere and pass a reference, or raise the limit.',
    );
    return { status: 'refused', error };
  }
  const came = cameOf(published);
  if (published.status !== 'unknown') {
    return {
      status: 'refused',
      error: new PublishNotConfirmedException(
        `${action}: expected RabbitMQ to confirm the publish, came ${came}. Nothing was stored: try again.`,
        { cause: 'cause' in published ? published.cause : undefined },
      ),
    };
  }
  return {
    status: 'unknown',
    error: new PublishNotConfirmedException(
      `${action}: expected RabbitMQ to confirm the publish, came ${came}. It may be stored or not: look before you ` +
        'repeat a push, a second copy may be stored.',
      { cause: published.cause },
    ),
  };
}

function cameOf(published: Exclude<Attempt, { status: 'confirmed' | 'oversized' }>): string {
  switch (published.status) {
    case 'returned':
      return 'the message back: no queue took it, although it was declared';
    case 'overdue':
      return 'no chance to send it in time';
    case 'unsent':
      return `no way to send it (${brokerText(published.cause)})`;
    case 'untaken':
      return 'a refusal (nack)';
    case 'unknown':
      if (published.cause === undefined) return 'nothing in time';
      return isNack(published.cause) ? 'a refusal (nack)' : `no answer (${brokerText(published.cause)})`;
  }
}

/** How amqplib reports a nack of the broker. */
function isNack(cause: unknown): boolean {
  return cause instanceof Error && cause.message === 'message nacked';
}
