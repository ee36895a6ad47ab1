import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument, UnknownJobException } from '../../contract/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import type { Ticker } from '../../internal/time.js';
import { isOutage } from '../../state/index.js';
import {
  type ClassFilter,
  filtered,
  isActive,
  isDeletedError,
  known,
  type OutputOptions,
  type OutputPiece,
  statusOf,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import { type NumberedPage, pageName, type Pages, segmentsOf } from './pages.js';

/** A reader polls at each tick for this long after a page. It then waits for a notification, or for the poll of all waits. */
export const QUICK_POLLS_MS = 500;

const CALL = 'output()';
/** The origin of the output, the number of a page, and the index of a piece in it. */
const POSITION = /^([\w-]{8})\.(\d{1,9})\.(\d{1,9})$/;
const OPTIONS = strictOptions({
  after: v.nullish(
    must('the position of a piece', v.union([v.literal(''), v.pipe(v.string(), v.regex(POSITION))])),
  ),
  signal: v.optional(must('an AbortSignal', v.instance(AbortSignal))),
} satisfies EntriesOf<OutputOptions>);

interface Source {
  readonly pages: Pages;
  readonly tracker: Tracker;
  readonly readTicks: Ticker;
}

/** Output goes with the status, and with the data of a failed job that an operator has deleted. */
export function hasOutputKept(view: StatusView): boolean {
  return statusOf('', view) !== null && !isDeletedError(view.value?.error);
}

export async function* readOutput<Data>(
  source: Source,
  id: string,
  options: OutputOptions,
  filter: ClassFilter | undefined,
): AsyncGenerator<OutputPiece<Data>, void, undefined> {
  const { after, signal } = parseArgument(CALL, OPTIONS, options);
  const { records, connection } = source.tracker;
  const [, origin, page = 0, index = -1] = POSITION.exec(after ?? '') ?? [];
  const [first, lastSeen] = [Number(page), Number(index)];
  const done = new AbortController();
  const stop = signal ? AbortSignal.any([signal, done.signal]) : done.signal;
  try {
    const status = filtered(await records.poll.result(id, CALL, untilAborted(stop), () => true), filter);
    known(statusOf(id, status));
    if (!hasOutputKept(status) && origin === undefined) return;
    if (origin !== undefined && (await source.pages.read(pageName(id, first))).value?.origin !== origin) {
      throw new InvalidQueueArgumentException(
        `${CALL}: after is not a position in the stored output of this job. Read the output from its start.`,
      );
    }
    for await (const stored of pagesOf(source, id, first, stop)) {
      let at = -1;
      for (const { attempt, step, pieces } of segmentsOf(connection.keyring, id, stored)) {
        for (const data of pieces as Data[]) {
          if ((at += 1) <= lastSeen && stored.number === first) continue;
          stop.throwIfAborted();
          const position = `${stored.origin}.${stored.number}.${at}`;
          yield step === undefined ? { data, position, attempt } : { data, position, attempt, step };
        }
      }
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error;
  } finally {
    done.abort();
  }
}

function untilAborted(signal: AbortSignal) {
  return { signal, timeoutSeconds: 0 };
}

/** Yields the pages from `first` on, until the job has ended. It keeps waiting through an outage of the state store. */
async function* pagesOf(
  source: Source,
  id: string,
  first: number,
  stop: AbortSignal,
): AsyncGenerator<NumberedPage> {
  const { pages, tracker, readTicks } = source;
  const ended = new AbortController();
  const ending = tracker.records.poll.result(id, CALL, untilAborted(stop), (view) => !isActive(view));
  void Promise.allSettled([ending]).then(() => ended.abort());
  let [next, count, foundAt] = [first, 0, -Infinity];
  for (;;) {
    stop.throwIfAborted();
    // All pages are stored before the outcome, so a read that begins after the end misses none.
    const hasEnded = ended.signal.aborted;
    if (hasEnded) await ending;
    try {
      const found = await pages.readFrom(id, next, count);
      if (found.length === 0 && hasEnded) return await assertWhole(source, id, next);
      if (found.length > 0) foundAt = performance.now();
      next += found.length;
      const isBehind = found.length >= Math.max(count, 2);
      count = isBehind ? found.length * 4 : 0;
      yield* found;
      if (isBehind || ended.signal.aborted) continue;
    } catch (error) {
      if (!isOutage(error)) throw error;
      await tracker.records.poll.result(id, CALL, untilAborted(stop), () => true);
    }
    if (performance.now() - foundAt >= QUICK_POLLS_MS) {
      // The read that follows reports any error.
      const appearing = pages.poll.result(
        pageName(id, next),
        CALL,
        untilAborted(ended.signal),
        (view) => view.value !== null,
      );
      await appearing.catch(() => undefined);
    }
    await readTicks.next();
  }
}

/** A page is also missing if the output is being deleted, or if a failover has lost it. */
async function assertWhole({ pages, tracker }: Source, id: string, length: number): Promise<void> {
  const [newest, status] = await Promise.all([pages.newest(id), tracker.records.findEarly(id)]);
  // After an operator's retry, the job may already have written more.
  if (
    hasOutputKept(status) &&
    ((newest?.number ?? -1) < length || (await pages.read(pageName(id, length))).value)
  )
    return;
  throw new UnknownJobException(
    `${CALL}: the rest of the output is no longer stored. The job was deleted, or its retention has ended.`,
  );
}
