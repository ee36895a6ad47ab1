import { SCRIPTS, STATE_SCRIPTS } from '../../../lib/backends/redis/scripts.generated.js';
import type { AnswerReader, RequestReader } from '../network/tcp-proxy.js';

/** The first byte of an error. */
const ERROR = '-'.charCodeAt(0);

/** Detects the Redis requests that store or settle a job. A script's response confirms its write. */
export function redisRequests(): RequestReader {
  return (chunk) => {
    const bytes = chunk.toString('latin1');
    const calls = ({ sha, source }: { readonly sha: string; readonly source: string }): boolean =>
      bytes.includes(sha) || bytes.includes(source);
    const settles = [SCRIPTS.ack, SCRIPTS.settle, STATE_SCRIPTS.ack].some(calls);
    const writes = settles || [SCRIPTS.store, SCRIPTS.storePlain, STATE_SCRIPTS.commit].some(calls);
    return { writes, commits: writes, purpose: settles ? 'settlement' : writes ? 'push' : null };
  };
}

/** Detects responses to writes. An error, such as NOSCRIPT, does not count. */
export function redisAnswers(): AnswerReader {
  return (chunk) => chunk[0] !== ERROR;
}
