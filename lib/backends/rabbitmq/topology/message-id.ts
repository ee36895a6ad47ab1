import type { MessageHeaders } from './carried-headers.js';

const OF_A_JOB = /^([0-9a-f]{32})\./;

/**
 * The `message-id` of a publish, of which `token` is the name. That of a push begins with the job's id, so that most pushes
 * need no header at all: a table of them costs client library and broker more than any other property.
 */
export function messageIdOf(token: string, jobId: string | undefined): string {
  return jobId === undefined ? token : `${jobId}.${token}`;
}

/** The headers of a received message, the job's id among them wherever it came: the next publish has another `message-id`. */
export function headersWithId(
  headers: MessageHeaders | undefined,
  messageId: unknown,
): MessageHeaders | undefined {
  const id = typeof messageId === 'string' ? OF_A_JOB.exec(messageId)?.[1] : undefined;
  return id === undefined ? headers : { id, ...headers };
}
