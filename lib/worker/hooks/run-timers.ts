import { InFlight } from '../../internal/in-flight.js';
import { backoffMs, Wakeup } from '../../internal/time.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import { type Report, TimerPace, type Timers } from '../../state/index.js';
import { errorFields, type WorkerLog } from '../report/log.js';

/** How soon a worker notices a timer that another process has created or changed. */
const POLL_MS = 1_000;
const OUTAGE_BACKOFF = { firstMs: 1_000, longestMs: 30_000, jitter: true };

const LEVELS = {
  'schedule.fired': 'debug',
  'schedule.skipped': 'warn',
  'schedule.failed': 'error',
  'timer.fired': 'debug',
  'timer.failed': 'error',
  'job.undo-failed': 'error',
} as const;

interface Participant {
  readonly log: WorkerLog;
  readonly started: InFlight;
}

/** The workers of one connection share a poll. The oldest one logs for it, and waits for its timers at a stop. */
class SharedPoll {
  readonly #participants = new Set<Participant>();
  readonly #ended = new AbortController();
  readonly signal: AbortSignal = this.#ended.signal;
  readonly wakeup = new Wakeup();

  constructor(public oldest: Participant) {
    this.#participants.add(oldest);
  }

  add(participant: Participant): void {
    this.#participants.add(participant);
  }

  remove(participant: Participant): void {
    this.#participants.delete(participant);
    const [oldest] = this.#participants;
    if (oldest === undefined) this.#ended.abort();
    else this.oldest = oldest;
  }
}

const polls = new WeakMap<Timers, SharedPoll>();

/** Makes the worker take part in firing the timers of its connection. Without a state store it does nothing. */
export function runTimers(connection: QueueConnection, log: WorkerLog): Feature {
  if (!connection.hasStateStore) return {};
  const { timers } = connection;
  return {
    async beforeStart() {
      if (timers.watched.size > 0) await connection.state('A timer').store.connect();
    },
    /** A stop waits for the timers that have started, but not for a poll. */
    async whileFetching(signal) {
      if (signal.aborted) return;
      const participant = { log, started: new InFlight() };
      const shared = joinPoll(timers, participant);
      signal.addEventListener('abort', () => shared.remove(participant));
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      await participant.started.ended();
    },
  };
}

function joinPoll(timers: Timers, participant: Participant): SharedPoll {
  const running = polls.get(timers);
  if (running !== undefined && !running.signal.aborted) {
    running.add(participant);
    timers.expect(0);
    // Its timer may have been a fake one, which an application's test has discarded.
    running.wakeup.wake();
    return running;
  }
  const shared = new SharedPoll(participant);
  polls.set(timers, shared);
  void pollUntilAborted(timers, shared);
  return shared;
}

async function pollUntilAborted(timers: Timers, shared: SharedPoll) {
  const { signal, wakeup } = shared;
  const report: Report = ({ event, error, ...fields }) =>
    shared.oldest.log.worker(
      LEVELS[event],
      event,
      error === undefined ? fields : { ...fields, ...errorFields(error) },
    );
  signal.addEventListener('abort', wakeup.wake);
  const pace = new TimerPace();
  let pollAt = 0;
  let pausedUntil = 0;
  const leftMs = (): number => Math.max(Math.ceil(Math.max(pollAt, pausedUntil) - performance.now()), 0);
  const expect = (inMs: number): void => {
    if (performance.now() + inMs >= pollAt) return;
    pollAt = performance.now() + inMs;
    wakeup.wake();
  };
  timers.onExpected.add(expect);
  for (let failures = 0; !signal.aborted;) {
    const polledAt = performance.now();
    pollAt = polledAt + POLL_MS;
    try {
      const poll = await timers.poll(report, signal);
      pausedUntil = polledAt + pace.pauseAfter(poll, performance.now() - polledAt);
      const pollBy = (dueAt: number): void => {
        pollAt = Math.min(pollAt, polledAt + dueAt - poll.now);
        wakeup.wake();
      };
      // A pause would make a schedule with a short interval miss due times.
      const repeatAt = (dueAt: number): void => {
        pausedUntil = Math.min(pausedUntil, polledAt + dueAt - poll.now);
        pollBy(dueAt);
      };
      for (const timer of poll.started) void shared.oldest.started.track(timer).then(repeatAt);
      pollBy(poll.nextDueAt);
      failures = 0;
    } catch (error) {
      if (!signal.aborted) shared.oldest.log.observerFailed('periodic task', error, null);
      pollAt = performance.now() + backoffMs((failures += 1), OUTAGE_BACKOFF);
    }
    // Even a poll that is due waits for a timer, so that a store in memory cannot starve the event loop.
    do await wakeup.wait(signal.aborted ? 0 : leftMs());
    while (!signal.aborted && leftMs() > 0);
  }
  timers.onExpected.delete(expect);
}
