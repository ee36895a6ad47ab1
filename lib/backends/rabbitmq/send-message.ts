import { ConnectionFailed, PublishNotConfirmedException, QueueException } from '../../contract/index.js';
import { randomText } from '../../contract/random-text.js';
import type { BrokerSession } from './broker-session.js';
import { brokerText, NOT_FOUND, replyCodeOf, translateError } from './broker-errors.js';
import type { Published } from './confirmed-writes.js';
import type { RabbitMqBackendParts } from './rabbitmq-backend-parts.js';
import { pauseForStart } from './starting-queue.js';
import {
  deadQueueName,
  type MessageHeaders,
  messageIdOf,
  publishProperties,
  type Route,
  routeOf,
  type TopologySettings,
  workQueueName,
} from './topology/index.js';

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
  const giveUpAt = performance.now() + parts.settings.confirmTimeoutMs;
  const isOver = (): boolean => performance.now() >= giveUpAt || !isWanted();
  let last = await sendOnce(parts, action, message);
  for (let tries = 1; last.again === 'when it runs' && !isOver(); tries += 1) {
    if (!(await pauseForStart(tries, giveUpAt)) || isOver()) break;
    last = await sendOnce(parts, action, message);
  }
  if (last.again !== 'at once' || isOver()) return last.sent;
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
    const again = translated instanceof ConnectionFailed ? 'at once' : null;
    return { sent: { status: 'refused', error: translated }, again };
  }
}

function againAfter({ status }: Attempt): 'at once' | 'when it runs' | null {
  if (status === 'unknown') return null;
  return status === 'untaken' ? 'when it runs' : 'at once';
}

/** Whether something that was declared on the way of the message is not there any more. */
function isGone(published: Attempt): boolean {
  if (published.status === 'unknown') return replyCodeOf(published.cause) === NOT_FOUND;
  return published.status === 'returned';
}

async function publishOver(
  { settings }: RabbitMqBackendParts,
  session: BrokerSession,
  message: MessageToSend,
): Promise<Attempt> {
  const { queue, jobId, level, headers, contentType } = message;
  const route = routeFor(settings.topology, message);
  let declaredAt = Infinity;
  if (message.to === 'dead') await session.declarations.dead(queue);
  else if (message.delaySeconds > 0) declaredAt = await session.declarations.wait(queue, route);
  else await session.declarations.work(queue);
  const confirmBy = Math.min(
    performance.now() + settings.confirmTimeoutMs,
    declaredAt + (route.confirmWithinMs ?? Infinity),
  );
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
  return entersQuorumQueue(settings.topology, message)
    ? { status: 'untaken', cause: published.cause }
    : published;
}

/** The tiers of the ladder are of the type of their queue; hold queues and dead letters are always classic. */
function entersQuorumQueue(
  { queueType, delays }: TopologySettings,
  { to, delaySeconds }: MessageToSend,
): boolean {
  return queueType === 'quorum' && to === 'work' && (delaySeconds === 0 || delays === 'ladder');
}

function routeFor(topology: TopologySettings, { queue, to, delaySeconds }: MessageToSend): Route {
  if (to === 'work') return routeOf(topology, queue, delaySeconds);
  const routingKey = deadQueueName(workQueueName(topology.prefix, queue));
  return { exchange: '', routingKey, waits: [], confirmWithinMs: null };
}

function failed(action: string, published: Exclude<Attempt, { status: 'confirmed' }>): Sent {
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

function cameOf(published: Exclude<Attempt, { status: 'confirmed' }>): string {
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
