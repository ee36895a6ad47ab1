import { InvalidQueueArgumentException } from './exceptions.js';

/** Asks for a page of a list. The first page has no cursor. */
export type PageQuery = { readonly limit: number; readonly cursor?: string };

/** A page of a list of jobs. The last page has no cursor. */
export type JobPage<Job> = { readonly jobs: readonly Job[]; readonly cursor: string | null };

/** Returns the position in a numeric cursor, or `start` for the first page. */
export function placeOfCursor(cursor: string | undefined, start: number): number {
  if (cursor === undefined) return start;
  if (/^\d{1,15}$/.test(cursor)) return Number(cursor);
  throw invalidCursor();
}

export function invalidCursor(): InvalidQueueArgumentException {
  return new InvalidQueueArgumentException(
    'cursor is not valid. Pass the cursor of the previous page unchanged, or leave it out for the first page.',
  );
}

/** The place of a record in its group of the state store. */
export type StatePlace = readonly [position: number, name: string];

export function compareStatePlaces([positionA, nameA]: StatePlace, [positionB, nameB]: StatePlace): number {
  return positionA - positionB || Number(nameA > nameB) - Number(nameA < nameB);
}

export function stateCursorOf(place: StatePlace): string {
  return place.join(':');
}

export function placeOfStateCursor(cursor: string): StatePlace {
  const [, position, name] = /^(-?\d{1,16}):([ -~]{1,200})$/.exec(cursor) ?? [];
  if (name === undefined) throw invalidCursor();
  return [Number(position), name];
}

/** Returns a page and the cursor of the next. Fetch at least one entry more than `limit`, to show whether there is one. */
export function pageOf<Entry, Job>(
  entries: readonly Entry[],
  limit: number,
  jobOf: (entry: Entry) => Job,
  placeOf: (entry: Entry) => unknown,
): JobPage<Job> {
  const page = entries.slice(0, limit);
  const last = page.at(-1);
  return {
    jobs: page.map(jobOf),
    cursor: entries.length > limit && last !== undefined ? String(placeOf(last)) : null,
  };
}
