import type { RequestPurpose, RequestReader } from '../network/tcp-proxy.js';

const PURPOSES: Readonly<Record<string, RequestPurpose>> = {
  sendmessagebatch: 'push',
  deletemessagebatch: 'settlement',
};
const TARGET = /\r\nx-amz-target: ?amazonsqs\.(\w+)\r\n/i;

/** Detects the HTTP requests that store or delete a message. A connection carries one request at a time. */
export function sqsRequests(): RequestReader {
  return (chunk) => {
    const action = TARGET.exec(chunk.toString('latin1'))?.[1] ?? '';
    const purpose = PURPOSES[action.toLowerCase()] ?? null;
    return { writes: purpose !== null, commits: purpose !== null, purpose };
  };
}
