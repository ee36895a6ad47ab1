// Places a push with `drop` or `join` behind the jobs of its key that are cancelled or ending. See placing.ts.
import { isNotSetUp, type JobBody } from '../../contract/index.js';
import { isActive } from '../tracking/index.js';
import { type KeyedEntry, type KeyParts, offerOf, temporaryStatusOf } from './key-entries.js';
import {
  isReserved,
  keepingSent,
  type KeyRecord,
  type KeyView,
  knowsJob,
  placedBehind,
  reserved,
  UNUSED_KEY,
} from './key-record.js';
import type { Contenders } from './ownership.js';

/** An insert would find the backend's holder too late, when it has stored the later jobs of the same call. */
export async function contendersOfOrdered(
  { holders }: KeyParts,
  { job, key }: KeyedEntry,
  state: KeyRecord,
): Promise<Contenders> {
  const [recorded, queued] = await Promise.all([
    holders.inRecord(state),
    // A pusher may lack the permission to read jobs.
    holders
      .inBackend(key as string)
      .catch((error: unknown) => (isNotSetUp(error) ? null : Promise.reject(error))),
  ]);
  return { ...recorded, queued: queued?.id === job.id ? null : queued };
}

/**
 * The worker of a placed job waits only for running jobs, and a job with steps parks between its undos. A batch pushes its members
 * again under their ids.
 */
export function canPlaceBehind({ job, isOrdered }: KeyedEntry, { queued, sent = [] }: Contenders): boolean {
  if (!isOrdered || (JSON.parse(job.body) as JobBody).batch !== undefined) return false;
  return [queued, ...sent].every((holder) => holder?.status?.value?.stepsSeconds === undefined);
}

/** Returns what gives the job its key in the commit that stores it, or null while another push is taking that key. */
export function conditionsOfPlace(
  parts: KeyParts,
  entry: KeyedEntry,
  view: KeyView,
  { sent = [] }: Contenders,
): KeyedEntry['conditions'] {
  const { nextJobs } = parts;
  const state = view.value ?? UNUSED_KEY;
  if (isReserved(state, view.now)) return null;
  const offer = offerOf(entry);
  const taken = placedBehind(
    keepingSent(state, sent),
    offer.template.body,
    nextJobs.expiryOf(offer),
    view.now,
  );
  const hold = nextJobs.records.holdOf(offer.key, view, taken, reserved(state, view.now));
  const creates = temporaryStatusOf(parts, entry);
  return { holds: [hold], checks: [], ...(creates.length > 0 && { creates }) };
}

/** Between separate requests, the end of the old job can change the record. The hold is then lost, although its job was stored. */
export async function confirmPlace({ nextJobs, holders }: KeyParts, entry: KeyedEntry): Promise<void> {
  const offer = offerOf(entry);
  const { body } = offer.template;
  await nextJobs.records.decide(
    offer.key,
    async ({ value }) =>
      !knowsJob(value ?? UNUSED_KEY, body.id) && isActive(await holders.readStatus(body.id)),
    (isMissing, { value, now }) =>
      isMissing ? placedBehind(value ?? UNUSED_KEY, body, nextJobs.expiryOf(offer), now) : undefined,
  );
}
