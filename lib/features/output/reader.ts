import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument, UnknownJobException } from '../../contract/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import { runningJob } from '../../jobs/index.js';
import { END_IS_ANNOUNCED, isOutage, SIGNAL } from '../../state/index.js';
import {
  type ClassFilter,
  filtered,
  isActive,
  known,
  type OutputOptions,
  type OutputPiece,
  statusOf,
} from '../tracking/index.js';
import { hasOutputKept, type OutputStore, type Page, QUICK_POLLS_MS } from './output-store.js';

/** The origin of the output, the number of a page, and the index of a piece in it. A header may be empty. */
const POSITION = /^(?:([\w-]{8})\.(\d{1,9})\.(\d{1,9}))?$/;
const OPTIONS = strictOptions({
  after: v.nullish(must('the position of a piece', v.pipe(v.string(), v.regex(POSITION)))),
  signal: SIGNAL,
} satisfies EntriesOf<OutputOptions>);

export async function* readOutput(
  store: OutputStore,
  id: string,
  options: OutputOptions,
  filter?: ClassFilter,
): AsyncGenerator<OutputPiece, void> {
  const { after, signal } = parseArgument('output()', OPTIONS, options);
  const [, origin, first = 0, lastSeen = -1] = POSITION.exec(after ?? '') ?? [];
  const done = new AbortController();
  const stop = signal ? AbortSignal.any([signal, done.signal]) : done.signal;
  try {
    const status = filtered(await store.tracker.records.poll.until(id, () => true, { signal: stop }), filter);
    known(statusOf(id, status));
    if (!hasOutputKept(status) && !after) return;
    if (after && (await store.page(id, Number(first)))?.origin !== origin) {
      throw new InvalidQueueArgumentException(
        'output(): after is not a position in the stored output of this job. Read the output from its start.',
      );
    }
    for await (const page of followPages(store, id, Number(first), stop)) {
      let index = -1;
      for (const { attempt, step, secrets, pieces } of store.segmentsOf(id, page)) {
        // A job may pass the pieces on. This stands for their secrets, so that its own output is hidden too.
        if (secrets) runningJob()?.secrets.receive([`the secrets of ${id}`]);
        for (const data of pieces) {
          if ((index += 1) <= Number(lastSeen) && page.number === Number(first)) continue;
          stop.throwIfAborted();
          yield { data, position: `${page.origin}.${page.number}.${index}`, attempt, ...(step && { step }) };
        }
      }
    }
  } catch (error) {
    if (signal?.aborted !== true) throw error;
  } finally {
    done.abort();
  }
}

/** Yields the pages from `next` on, until the job has ended. It keeps waiting through an outage of the state store. */
async function* followPages(
  store: OutputStore,
  id: string,
  next: number,
  stop: AbortSignal,
): AsyncGenerator<Page> {
  const { poll } = store.tracker.records;
  const ended = new AbortController();
  const ending = poll.until(id, (view) => !isActive(view), {
    signal: stop,
    announcedSince: END_IS_ANNOUNCED,
  });
  void Promise.allSettled([ending]).then(() => ended.abort());
  for (let foundAt = -Infinity; ; await store.ticks.read.next()) {
    // All pages are stored before the outcome, so a read that begins after the end misses none.
    const hasEnded = ended.signal.aborted;
    if (hasEnded) await ending;
    try {
      for await (const page of store.pagesFrom(id, next)) {
        [next, foundAt] = [page.number + 1, performance.now()];
        yield page;
      }
      if (hasEnded) return await assertWhole(store, id, next);
    } catch (error) {
      if (!isOutage(error)) throw error;
      await poll.until(id, () => true, { signal: stop, readsNow: false });
    }
    if (performance.now() - foundAt >= QUICK_POLLS_MS) await store.waitForPage(id, next, ended.signal);
  }
}

/** A page is also missing if the output is being deleted, or if a failover has lost it. */
async function assertWhole(store: OutputStore, id: string, length: number): Promise<void> {
  const [newest, status] = await Promise.all([store.newest(id), store.tracker.records.findEarly(id)]);
  // After an operator's retry, the job may already have written more.
  const hasGap = newest !== null && newest.number >= length && (await store.page(id, length)) === null;
  if (hasOutputKept(status) && !hasGap) return;
  throw new UnknownJobException(
    'output(): the rest of the output is no longer stored. The job was deleted, or its retention has ended.',
  );
}
