// The application's code that writes the output of a job, and the readers of that output.
import type { JobDelivery, QueueClient, TrackedJob } from '../../lib/index.js';
import { isOpen } from './checks/jobs.js';
import { clock, HOST, moveTo, runIn, sleep } from './clock.js';
import { broken, type Job, type Ledger, type Reading, type Run } from './ledger.js';
import type { PlannedEvent } from './plan.js';

const RECONNECT_MS = 250;
const MAX_CONNECTIONS = 5;
/** The errors that say that a job or its output has been deleted. */
export const DELETED = ['UnknownJobException', 'InvalidQueueArgumentException'];

/** Each piece names its run, so that no two are equal. */
export async function writePieces(ledger: Ledger, run: Run, delivery: JobDelivery) {
  const { job, code } = run;
  const { count, gapMs, padding = 0, isUnawaited } = code.writes;
  const secret = ledger.secret('output', job.plan);
  ledger.tag(['write', isUnawaited && 'unawaited-write'], job);
  run.pieces = [];
  while (run.pieces.length < count) {
    if (gapMs && run.pieces.length > 0 && ledger.phase === 'faults') await sleep(gapMs);
    const data = `piece ${run.pieces.length + 1} of run ${ledger.runs.indexOf(run)}${secret}${' '.repeat(padding)}`;
    run.pieces.push({ data, at: clock.now });
    ledger.note(`writes ${data.trim()} of ${job}`);
    ledger.onMoment(job, 'piece');
    const writing = delivery.write(data);
    if (isUnawaited) continue;
    await writing.catch((error) => {
      ledger.note(`write() for ${job} throws ${error.name}: ${error.message.slice(0, 80)}`);
      if (error.name === 'InvalidQueueArgumentException' && !ledger.isAbandoned(run, clock.now))
        ledger.report(broken`internal-error: write() of ${job} threw ${error}`);
      throw error;
    });
  }
}

interface ReadOptions {
  after?: string;
  /** The reader leaves its loop after this many pieces. */
  limit?: number;
  /** The reader aborts its signal after this time. */
  abortsAfterMs?: number;
}

/** One call of `output()`. Returns how it has ended. */
export async function readOutput(ledger: Ledger, job: Job, handle: TrackedJob, options: ReadOptions) {
  const { after, limit, abortsAfterMs } = options;
  const { process, now } = clock;
  const reading: Reading = { job, process, after, at: now, endedAt: Infinity, pieces: [] };
  const controller = new AbortController();
  const timer = abortsAfterMs && runIn(process, abortsAfterMs, () => controller.abort());
  ledger.readings.push(reading);
  ledger.tag(after && 'resumed-output', job);
  try {
    for await (const piece of handle.output<string>({ after, signal: controller.signal })) {
      if (process !== HOST) ledger.note(`reads ${piece.data.trim()} of ${job}, attempt ${piece.attempt}`);
      if (reading.pieces.push({ ...piece, at: clock.now }) === limit) return (reading.end = 'left');
    }
    return (reading.end = controller.signal.aborted ? 'left' : 'ended');
  } catch (error) {
    if (DELETED.includes(error.name)) return (reading.end = error.name);
    reading.end = 'threw';
    throw error;
  } finally {
    clearTimeout(timer);
    reading.endedAt = clock.now;
  }
}

/** Acts like a browser. If its connection ends before the job, it continues in another process after its last piece. */
export async function followOutput(ledger: Ledger, event: PlannedEvent, start: (event) => unknown) {
  await moveTo(HOST);
  let { by, faults, options = {} } = event;
  for (let count = 1; count <= MAX_CONNECTIONS; count += 1) {
    const own = { ...event, by, faults, options };
    start(own);
    const isOver = () => {
      const { process, endedAt, hasThrown } = ledger.actions.find((each) => each.event === own) ?? {};
      return endedAt < Infinity || hasThrown || process?.isAlive === false;
    };
    do await sleep(RECONNECT_MS);
    while (!isOver());
    const { job, process, at } = ledger.actions.find((each) => each.event === own);
    const { end, pieces } = ledger.readings.find(
      (each) => each.job === job && each.process === process && each.at === at,
    );
    // A job whose push has failed may never end, and retention kills its reader.
    if (end === 'ended' || DELETED.includes(end) || ledger.phase === 'repair') return;
    const after = pieces.at(-1)?.position ?? options.after;
    options = count === 1 ? { ...options, after } : { after };
    [by, faults] = [`${event.by}-${count + 1}`, undefined];
  }
}

/** Reads the whole output of each job that has ended, so that the rules also see what no reader has waited for. */
export async function readAllOutput(ledger: Ledger, { queue }: QueueClient) {
  const ended = ledger.jobs.filter(({ tags, state }) => tags.has('write') && !isOpen(state));
  // A reader also waits for the claim of a crashed worker.
  const options = { abortsAfterMs: 3 * ledger.leaseMs };
  const ends = await Promise.all(ended.map((job) => readOutput(ledger, job, queue.job(job.id), options)));
  for (const job of ended.filter((each, index) => ends[index] === 'left' && !isOpen(each.state)))
    ledger.report(broken`call-stranded: output(${job}) does not end, although the job has.`);
}
