// A search compares what may be shown. An erasure compares exact values, and must say when it has none to compare.
import { hash } from 'node:crypto';
import { ENCRYPTED, InvalidQueueArgumentException } from '../../contract/index.js';
import { isLocked, type Keyring, openArguments } from '../../encryption/index.js';
import { REDACTED } from '../../jobs/index.js';
import { JOB_FILTER, type JobFilter, matches, parseChangeFilter, queuesOf } from '../inspect/index.js';
import type { Sighting } from './sightings.js';

/** Why a job may match. */
export type Doubt = 'redacted' | 'encrypted' | 'unreadable';
export type Verdict = boolean | Doubt;

export class EraseFilter {
  /** Null for all queues. */
  readonly queues: readonly string[] | null;
  readonly metadataKeys: readonly string[];
  /** The fields that say whose job it is. Unlike the others, they give the same verdict for as long as the job is stored. */
  readonly #identity: JobFilter;
  readonly #progress: JobFilter;
  readonly #keyring: Keyring;

  constructor(given: JobFilter, keyring: Keyring) {
    const filter = parseChangeFilter('erase()', JOB_FILTER, given);
    const { metadata, group, key, name, text, queue: _, queues: __, showArgs: ___, ...progress } = filter;
    if ((metadata ?? group ?? key ?? name ?? text?.trim() ?? '') === '') {
      throw new InvalidQueueArgumentException(
        'erase(): the filter needs one of metadata, group, key, name or text, so that it cannot select all jobs by mistake.',
      );
    }
    if (Object.values(metadata ?? {}).includes(''))
      throw new InvalidQueueArgumentException(
        'erase(): metadata has an empty value. If it comes from a variable, check that this is set.',
      );
    const queues = queuesOf(filter);
    this.metadataKeys = Object.keys(metadata ?? {});
    this.queues = queues ?? null;
    this.#identity = { metadata, group, key, name, text, queues };
    this.#progress = progress;
    this.#keyring = keyring;
  }

  /** Two calls for the same jobs have the same hash, even if they ask for other states or times. */
  get hash(): string {
    const { metadata = {}, queues, ...others } = this.#identity;
    const fields = [
      Object.entries(metadata).toSorted(([a], [b]) => (a < b ? -1 : 1)),
      queues?.toSorted(),
      others,
    ];
    return hash('sha256', JSON.stringify(fields)).slice(0, 32);
  }

  /** Whether the filter asks what has happened to a job. */
  get asksForProgress(): boolean {
    return Object.keys(this.#progress).length > 0;
  }

  /** Whether the filter asks where a job waits, which its status does not say. */
  get asksForPlace(): boolean {
    return (this.#progress.states ?? this.#progress.parked) !== undefined;
  }

  identifies(seen: Sighting): Verdict {
    const { args } = seen.job;
    const opens = this.#identity.text !== undefined && args !== null;
    const job = opens ? { ...seen.job, args: openArguments(this.#keyring, args) } : seen.job;
    return verdictOn({ ...seen, job }, this.#identity);
  }

  accepts(seen: Sighting): Verdict {
    return verdictOn(seen, this.#progress);
  }

  /** Whether a text that cannot be decoded has the values that the filter asks for. */
  appearsIn(text: string): boolean {
    return appearsIn(text, this.#identity);
  }
}

/** The verdict on a job that must pass two checks. */
export function both(one: Verdict, other: Verdict): Verdict {
  return one === true || other === false ? other : one;
}

function verdictOn(seen: Sighting, filter: JobFilter): Verdict {
  const { job, links, raw, unknown } = seen;
  const isMatch = (terms: JobFilter) => matches(job, terms, { keyHash: () => links.key, isBulk: true });
  // A queue that is only a guess must not select the job.
  const hasGuessedQueue = filter.queues !== undefined && unknown?.includes('queue');
  if (!hasGuessedQueue && isMatch(filter)) return true;
  if (raw !== undefined)
    return (
      isMatch({ queues: filter.queues, states: filter.states }) && appearsIn(raw, filter) && 'unreadable'
    );
  const known = knownTerms(seen, filter);
  return known !== null && isMatch(known.terms) && known.doubt;
}

function appearsIn(stored: string, { metadata = {}, group, name, text = '' }: JobFilter): boolean {
  const values = [...Object.values(metadata), group, name].filter((value) => value !== undefined);
  return (
    values.every((value) => stored.includes(JSON.stringify(value).slice(1, -1))) &&
    stored.toLowerCase().includes(text.toLowerCase())
  );
}

/** Leaves out the terms that cannot be compared with this sighting. Returns null if all can be. */
function knownTerms(
  { job, unknown = [] }: Sighting,
  filter: JobFilter,
): { terms: JobFilter; doubt: Doubt } | null {
  const doubts: Doubt[] = [];
  const unless = <Value>(doubt: Doubt | false, value: Value): Value | undefined =>
    doubt && value !== undefined ? void doubts.push(doubt) : value;
  const ifUnknown = (field: (typeof unknown)[number]) => unknown.includes(field) && 'unreadable';
  const { queues, key, group, metadata, text, error, signature } = filter;
  const inError = (error ?? signature) !== undefined && doubtIn(job.error?.message);
  const comparable = Object.entries(metadata ?? {}).filter(
    ([name, wanted]) =>
      unless(ifUnknown('metadata') || doubtIn(job.metadata[name], wanted), name) !== undefined,
  );
  const known = {
    queues: unless(ifUnknown('queue'), queues),
    key: unless(ifUnknown('key'), key),
    group: unless(ifUnknown('group') || doubtIn(job.group, group), group),
    text: text && unless(ifUnknown('args') || doubtInTexts(job), text),
    error: unless(inError, error),
    signature: unless(inError, signature),
  };
  const [doubt] = doubts;
  return doubt ? { terms: { ...filter, ...known, metadata: Object.fromEntries(comparable) }, doubt } : null;
}

/** Whether a stored value hides something. With `wanted`, the rest of the value must fit that. */
function doubtIn(stored: unknown, wanted?: string): Doubt | false {
  if (stored === ENCRYPTED) return 'encrypted';
  if (typeof stored !== 'string' || !stored.includes(REDACTED)) return false;
  const parts = stored.split(REDACTED);
  const fits =
    wanted === undefined || (wanted.startsWith(parts[0] ?? '') && wanted.endsWith(parts.at(-1) ?? ''));
  return fits && 'redacted';
}

/** What is redacted comes from the arguments, so exact arguments leave no doubt. */
function doubtInTexts({ args, group, metadata, error }: Sighting['job']): Doubt | false {
  if (args !== null) return isLocked(args) && 'encrypted';
  return (
    [group, error?.message, ...Object.values(metadata)].map((each) => doubtIn(each)).find(Boolean) ?? false
  );
}
