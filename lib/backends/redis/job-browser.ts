import { createHash } from 'node:crypto';
import {
  type BrowsePage,
  type BrowseQuery,
  type JobSearch,
  type JobState,
  pageOf,
  placeOfCursor,
  type StoredJob,
} from '../../contract/index.js';
import type { Keyspace } from './keyspace.js';
import { readMember } from './member.js';

/** The most members that one script searches. Ids are not indexed, so finding a job scans its queue. */
const SCAN_SIZE = 1_000;

/** The keys to search, each with the state of a job in it whose score is in the future. */
const STATES = {
  delayed: 'delayed',
  prioritized: 'ready',
  pending: 'ready',
  leased: 'reserved',
  'group-delayed': 'delayed',
  'group-ready': 'ready',
  'group-leased': 'reserved',
} as const;

interface FoundJob {
  readonly key: string;
  /** What the key holds for the job. */
  readonly value: Buffer;
  readonly job: StoredJob;
}

/** The cursor is an offset, so a job that moves between two pages may be listed twice or missed. */
export async function listJobs(keyspace: Keyspace, query: BrowseQuery): Promise<BrowsePage> {
  const { queue, state, limit } = query;
  const skip = placeOfCursor(query.cursor, 0);
  const reply = await keyspace.run<(Buffer | null)[]>('browse', queue, [state, skip, limit + 1]);
  const indexes = Array.from({ length: reply.length / 3 }, (_, index) => index);
  const jobsAt = (index: number): StoredJob[] => {
    const [member, dueAt, largeBody] = reply.slice(3 * index, 3 * index + 3);
    // A script that stopped between two writes can leave a token without a job.
    return member ? [storedJobOf(queue, state, member, dueAt, largeBody)] : [];
  };
  const { jobs, cursor } = pageOf(indexes, limit, jobsAt, (index) => skip + index + 1);
  return { jobs: jobs.flat(), cursor };
}

export async function findJob(
  keyspace: Keyspace,
  queue: string,
  id: string,
  search: JobSearch = 'all',
): Promise<FoundJob | null> {
  type Reply = [
    found?: number,
    member?: Buffer,
    score?: Buffer,
    isDue?: number,
    largeBody?: Buffer,
    value?: Buffer,
  ];
  const end = search === 'all' ? Infinity : 2 * SCAN_SIZE;
  for (const [key, state] of Object.entries(STATES)) {
    for (let from = 0; from < end; from += SCAN_SIZE) {
      const reply = await keyspace.run<Reply>('findJob', queue, [key, id, from, SCAN_SIZE]);
      const [found, member, score, isDue, largeBody, value] = reply;
      if (found === undefined) break;
      if (member === undefined || value === undefined) continue;
      return {
        key,
        value,
        job: storedJobOf(queue, isDue === 1 ? 'ready' : state, member, score, largeBody),
      };
    }
  }
  return null;
}

function storedJobOf(
  queue: string,
  state: JobState,
  member: Buffer,
  dueAt: unknown,
  largeBody: unknown,
): StoredJob {
  const { id, header, body } = readMember(member, largeBody);
  return {
    // A malformed member has no id, so its hash is used.
    id: id === '' ? createHash('sha256').update(member).digest('hex').slice(0, 32) : id,
    queue,
    state,
    header,
    body,
    dueAt: state === 'ready' ? null : new Date(Number(String(dueAt))),
  };
}
