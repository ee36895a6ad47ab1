// RabbitMQ redelivers a job that is not settled within its `consumer_timeout`, 30 minutes by default. The argument
// `x-consumer-timeout` overrides that setting, and each version treats it differently:
//
// | Version       | As an argument of a queue                                      | Of a consumer            |
// | ------------- | -------------------------------------------------------------- | ------------------------ |
// | Up to 3.11    | Ignored                                                        | Ignored                  |
// | 3.12 to 4.2   | Applies to a new queue. A redeclaration does not compare it    | Not relied on            |
// | 4.3, classic  | Rejected from 4.3.2 on. These queues have no timeout           | Not sent                 |
// | 4.3, quorum   | From 4.3.2 on, a redeclaration must match the existing queue   | Applies to every queue   |
import type { ChannelModel } from 'amqplib';
import { isInRange } from '../../internal/peer.js';
import { brokerText, PRECONDITION_FAILED, replyCodeOf } from './errors.js';

const ARGUMENT = 'x-consumer-timeout';

export const CONSUMER_TIMEOUT = { [ARGUMENT]: 7 * 24 * 60 * 60 * 1_000 } as const;

/**
 * Whether a new queue gets the argument. On 4.3 it does not, because a process that declares the queue without it could then
 * no longer open the queue.
 */
export function takesQueueTimeout({ connection }: ChannelModel): boolean {
  return !isInRange(String(connection.serverProperties.version), '>=4.3');
}

export function withoutTimeout(args: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(args).filter(([name]) => name !== ARGUMENT));
}

/** Whether a declaration was rejected for having the argument, or for lacking it. */
export function isTimeoutMismatch(error: unknown): boolean {
  return replyCodeOf(error) === PRECONDITION_FAILED && brokerText(error).includes(`'${ARGUMENT}'`);
}
