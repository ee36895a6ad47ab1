import * as v from 'valibot';
import { type RecordType, TEMPLATE, timerPrefix } from '../../state/index.js';
import { KEY_PREFIX, type NextJob } from './key-record.js';

export const INTENT_PREFIX = timerPrefix('key-intent');
export const KEY_PREFIXES = [KEY_PREFIX, INTENT_PREFIX];

/** A push in a transaction, which can only create records. It becomes `next` of its key after the commit. */
export interface Intent extends Pick<NextJob, 'template' | 'replaces'> {
  readonly key: string;
  readonly producerMs: number;
  /** It is cancelled if another job has taken the key by then. */
  readonly drops?: boolean;
}

/** An intent is named by its job's id, and listed under its key. */
export function intentRecordType(kind: string): RecordType<Intent> {
  return {
    kind,
    prefix: INTENT_PREFIX,
    schema: v.object({ key: v.string(), template: TEMPLATE, producerMs: v.number() }),
    storage: ({ key, producerMs }) => ({
      due: { inMs: 0 },
      listed: { group: key, position: Math.floor(producerMs * 1_000) },
    }),
  };
}
