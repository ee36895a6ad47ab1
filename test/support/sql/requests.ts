import type { RequestPurpose, RequestReader } from '../network/tcp-proxy.js';

const PARSE = /P[^]{4}(kinetis_queue_[0-9a-f]{24})\0([^\0]*)\0/g;
const BIND = /B[^]{4}[^\0]*\0(kinetis_queue_[0-9a-f]{24})\0/g;
/** A query without values that begins or ends a transaction: five bytes go before it in both protocols, and seven on MySQL. */
const BOUNDARY = /^[^]{5}(?:\0[^])?(begin|commit|rollback)\b/;
const WRITE = /\b(insert into|update|delete( from)?) \S*kinetis_queue_|\bupdate json_table\b/;
const JOB_WRITE = /\b(insert into|update|delete( from)?) \S*kinetis_queue_jobs\b|\bupdate json_table\b/;
/** Checks whether a write is allowed, and changes nothing. */
const PROBE = /\bwhere (1 = 0|never = 1)\b/;
const PUSH = /\binsert into \S*kinetis_queue_jobs\b/;
/** An ack or a fail removes the row, and only a requeue changes the deferrals. */
const SETTLEMENT = /\bdelete( from)? \S*kinetis_queue_jobs\b|\bdeferrals = coalesce\(given\b/;

function purposeOf(texts: readonly string[]): RequestPurpose | null {
  if (texts.some((text) => SETTLEMENT.test(text))) return 'settlement';
  return texts.some((text) => PUSH.test(text)) ? 'push' : null;
}

/**
 * Detects writes to the queue's tables in the PostgreSQL and MySQL protocols. It remembers prepared statements by name.
 */
export function sqlRequests(): RequestReader {
  return readerOf(WRITE);
}

/** The same for the jobs table alone. */
export function jobRequests(): RequestReader {
  return readerOf(JOB_WRITE);
}

function readerOf(write: RegExp): RequestReader {
  const prepared = new Map<string, string>();
  let inTransaction = false;
  let wrote = false;
  /** What the writes of this transaction are for. */
  let purpose: RequestPurpose | null = null;
  return (chunk) => {
    const bytes = chunk.toString('latin1');
    for (const [, name = '', text = ''] of bytes.matchAll(PARSE)) prepared.set(name, text);
    const bound = [...bytes.matchAll(BIND)].map(([, name = '']) => prepared.get(name) ?? '');
    const boundary = BOUNDARY.exec(bytes)?.[1];
    const texts = [bytes, ...bound];
    const writes = texts.some((text) => write.test(text) && !PROBE.test(text));
    const commits = boundary === 'commit' ? wrote : writes && !inTransaction;
    purpose = inTransaction ? (purpose ?? purposeOf(texts)) : purposeOf(texts);
    const kind = { writes, commits, purpose };
    if (boundary !== undefined) {
      inTransaction = boundary === 'begin';
      wrote = false;
    } else if (writes) wrote = inTransaction;
    return kind;
  };
}
