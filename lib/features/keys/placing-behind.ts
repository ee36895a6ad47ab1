// Places a push with `drop` or `join` behind the jobs of its key that are cancelled or ending. See placing.ts.
import type { JobBody, StateWrite } from '../../contract/index.js';
import { type KeyedEntry, type KeyParts, offerOf } from './key-entries.js';
import {
  keepingSent,
  type KeyRecord,
  type KeyView,
  placedBehind,
  reserved,
  UNUSED_KEY,
} from './key-record.js';
import type { Contenders } from './ownership.js';

/** Like `Holders.contenders()`, without the job itself, which an earlier call may have stored. */
export async function contendersOfOrdered(
  { holders }: KeyParts,
  { job, key }: KeyedEntry,
  state: KeyRecord,
): Promise<Contenders> {
  const [recorded, queued] = await Promise.all([
    holders.inRecord(state),
    holders.inBackendIfPermitted(key as string),
  ]);
  return { ...recorded, queued: queued?.id === job.id ? null : queued };
}

export async function noteHolder({ holders }: KeyParts, entry: KeyedEntry): Promise<void> {
  entry.asksBackendFirst ||= (await holders.inBackendIfPermitted(entry.key as string)) !== null;
}

/**
 * The worker of a placed job waits only for running jobs, and a job with steps parks between its undos. A batch pushes its members
 * again under their ids.
 */
export function canPlaceBehind({ job, isOrdered }: KeyedEntry, { queued, sent = [] }: Contenders): boolean {
  if (!isOrdered || (JSON.parse(job.body) as JobBody).batch !== undefined) return false;
  return [queued, ...sent].every((holder) => holder?.status?.value?.stepsSeconds === undefined);
}

/** Returns what gives the job its key in the commit that stores it. That needs a status, which the job may lack. */
export async function conditionsOfPlace(
  { nextJobs, holders }: KeyParts,
  entry: KeyedEntry,
  view: KeyView,
  { sent = [] }: Contenders,
  statusCreation: StateWrite,
): Promise<KeyedEntry['conditions']> {
  const state = view.value ?? UNUSED_KEY;
  const offer = offerOf(entry);
  const taken = placedBehind(
    keepingSent(state, sent),
    offer.template.body,
    nextJobs.expiryOf(offer),
    view.now,
  );
  const { value: status } = await holders.readStatus(entry.job.id);
  return {
    holds: [nextJobs.records.holdOf(offer.key, view, taken, reserved(state, view.now))],
    checks: [],
    creates: status === null ? [statusCreation] : [],
  };
}
