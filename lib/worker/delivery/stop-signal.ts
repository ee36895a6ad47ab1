// PM2 and Heroku send their stop signal to every process, and so also to the programs that jobs have started. A job then
// throws an error that says nothing about the job.
import { setMaxListeners } from 'node:events';
import { isStopSignal } from '../../internal/signals.js';
import { sleep } from '../../internal/time.js';
import { summaryOf } from '../../queue/index.js';

/** What an error says about a program, and how far from the signal it is still blamed on that. */
interface ProgramEnd {
  /** Many libraries report the end of their program only in a message. */
  readonly message: RegExp;
  /** The program may get its signal first, so the error waits this long for the worker's. */
  readonly beforeMs: number;
  readonly afterMs: number;
}

const SIGNALLED: ProgramEnd = {
  message:
    /(signal:?|killed with|killed by) SIG(TERM|INT)\b|received signal (15|2)\b|exit\w* (with )?code (143|130)\b/i,
  beforeMs: 1_000,
  afterMs: Infinity,
};
/** Puppeteer and Playwright report only what broke. Jobs that share a browser notice its end when they next use it. */
const BROWSER_CLOSED: ProgramEnd = {
  message:
    /net::ERR_ABORTED|Protocol error \(|Target [\w ,]*closed|Connection closed\.|frame \w+ detached|detached frame|browser (has disconnected|process)/i,
  beforeMs: 250,
  afterMs: Infinity,
};
/** Some programs handle the signal, and choose their own exit code. */
const FAILED: ProgramEnd = {
  message: /exit\w* (with )?(code|status):? (?!0\b)\w/i,
  beforeMs: 250,
  afterMs: 2_000,
};

const MAX_CAUSES = 10;

/** A shell exits with 128 plus the number of the signal. */
const SIGNAL_EXIT_CODES: readonly unknown[] = [143, 130];

/** The stop signal of an application's workers. */
export class StopSignal {
  readonly #received = new AbortController();
  #receivedAt = Infinity;

  constructor() {
    setMaxListeners(0, this.#received.signal);
  }

  /** Only the first call counts. */
  receive(): void {
    this.#receivedAt = Math.min(this.#receivedAt, performance.now());
    this.#received.abort();
  }

  /** Whether the signal has ended a program and so caused the error. It is undefined at once if the error is about no program. */
  hasCaused(error: unknown): Promise<boolean> | undefined {
    const end = programEndOf(error);
    if (end === null) return undefined;
    const thrownAt = performance.now();
    return sleep(end.beforeMs, this.#received.signal).then(
      () => this.#received.signal.aborted && thrownAt - this.#receivedAt <= end.afterMs,
    );
  }
}

/** Reads the fields that `node:child_process`, execa and similar libraries set, in the error and in its causes. */
function programEndOf(error: unknown): ProgramEnd | null {
  let hasFailed = false;
  try {
    const errors = [error];
    for (const each of errors) {
      const fields = Object(each) as Record<string, unknown>;
      const { signal, exitCode, code, status, cause } = fields;
      // The job has ended the program itself. The synchronous functions say that with a code such as ETIMEDOUT.
      const isOwnKill = ['killed', 'timedOut', 'isCanceled'].some((key) => fields[key] === true);
      if (isOwnKill || (isStopSignal(signal) && typeof code === 'string')) return null;
      const codes = [exitCode, code, status];
      if (isStopSignal(signal) || codes.some((value) => SIGNAL_EXIT_CODES.includes(value))) return SIGNALLED;
      // Other errors have a `code` or a `status` too.
      const exitCodes = signal === null || 'cmd' in fields ? codes : [exitCode];
      hasFailed ||= exitCodes.some((value) => typeof value === 'number' && value !== 0);
      const nested = each instanceof AggregateError ? (each.errors as unknown[]) : [cause];
      errors.push(...nested.slice(0, MAX_CAUSES - errors.length).filter(Boolean));
    }
  } catch {
    return null;
  }
  const { message } = summaryOf(error);
  const named = [SIGNALLED, BROWSER_CLOSED, FAILED].find((end) => end.message.test(message));
  return named ?? (hasFailed ? FAILED : null);
}
