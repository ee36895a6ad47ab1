// An intent is a push that is not in its key's record yet. Only this file builds it, and it does no I/O.
//
// | State   | Stored as          | Meaning                                                                   |
// | ------- | ------------------ | ------------------------------------------------------------------------- |
// | unsent  | No `place`         | The intent has the only copy of the job.                                  |
// | placing | `place: 'placing'` | Its producer is storing the job. After a lease, this counts as `unsent`.  |
// | placed  | `place: 'placed'`  | The job is in its queue, without the backend's key.                       |
import * as v from 'valibot';
import {
  type JobTemplate,
  type RecordType,
  type RecordView,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { type CommittedOffer, compareOrders, KEY_PREFIX, type NextJob, type Offer } from './key-record.js';

const INTENT_PREFIX = timerPrefix('key-intent');
/** Version 0.5.0 gives an intent with a `place` the second prefix, and stores its template as `placedJob`. */
export const INTENT_PREFIXES = [INTENT_PREFIX, timerPrefix('key-placed')];
export const KEY_PREFIXES = [KEY_PREFIX, ...INTENT_PREFIXES];

export interface Intent extends Pick<NextJob, 'template' | 'replaces'> {
  readonly key: string;
  readonly producerMs: number;
  /** It is cancelled if another job has taken the key by then. */
  readonly drops?: boolean;
  readonly place?: 'placing' | 'placed' | undefined;
  /** The store's time of the push. Defaults to that of the record's last write. */
  readonly storeMs?: number | undefined;
  /** Only version 0.5.0 writes it, in place of `template`. */
  readonly placedJob?: JobTemplate;
}

/** An intent as it was read. */
export interface PendingPush extends CommittedOffer {
  readonly id: string;
  /** The name and version of its record. */
  readonly name: string;
  readonly version: string;
  readonly state: 'unsent' | 'placing' | 'placed';
}

export function newIntent(
  { key, template, onDuplicate }: Offer,
  producerMs: number,
  place?: Intent['place'],
  storeMs?: number,
): Intent {
  return {
    key,
    template,
    replaces: onDuplicate === 'replace',
    drops: onDuplicate === 'drop',
    producerMs,
    place,
    storeMs,
  };
}

export function intentNameOf(id: string): string {
  return INTENT_PREFIX + id;
}

/** Decodes intents, and returns them in the order of their pushes. `deliveredId` is a job that is known to be in its queue. */
export function pendingPushesOf(views: readonly RecordView<Intent>[], deliveredId?: string): PendingPush[] {
  const pushes = views.flatMap(({ value: intent, record, now }): PendingPush[] => {
    if (intent === null || record === null) return [];
    const { key, template, producerMs, storeMs = record.updatedAt } = intent;
    const { name, version } = record;
    const { id } = template.body;
    const state = stateOf(intent, now - record.updatedAt, id === deliveredId);
    const isPlaced = state === 'unsent' ? undefined : true;
    const order = [storeMs, producerMs] as const;
    return [{ id, key, template, onDuplicate: policyOf(intent), order, state, isPlaced, name, version }];
  });
  return pushes.toSorted((one, other) => compareOrders(one.order, other.order));
}

function stateOf({ place }: Intent, ageMs: number, isDelivered: boolean): PendingPush['state'] {
  if (place === undefined) return 'unsent';
  if (place === 'placed' || isDelivered) return 'placed';
  return ageMs < TIMER_LEASE_MS ? 'placing' : 'unsent';
}

function policyOf({ replaces, drops }: Intent): Offer['onDuplicate'] {
  if (replaces) return 'replace';
  return drops ? 'drop' : 'join';
}

/** An intent is read by its whole name, and listed under its key. */
export function intentRecordType(kind: string): RecordType<Intent> {
  const fields = { key: v.string(), producerMs: v.number() };
  return {
    kind,
    schema: v.union([
      v.object({ ...fields, template: TEMPLATE }),
      v.object({ ...fields, placedJob: TEMPLATE }),
    ]),
    loaded: ({ placedJob, ...intent }) => ({ ...intent, template: placedJob ?? intent.template }),
    storage: ({ key, producerMs, place }) => ({
      due: { inMs: place === 'placing' ? TIMER_LEASE_MS : 0 },
      listed: { group: key, position: Math.floor(producerMs * 1_000) },
    }),
  };
}
