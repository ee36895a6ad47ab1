import { setMaxListeners } from 'node:events';
import { QueueServerException } from '../../contract/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { errorText, type HeldDelivery, type QueueConnection, type Verdict } from '../../queue/index.js';
import type { WorkerContext } from '../../worker/index.js';
import type { StatusView } from './job-record.js';

/** How long a job waits in its queue after the state store failed. */
const OUTAGE_DELAY_SECONDS = 5;
/** How long a request is retried if giving up does not make a finished job run again. */
export const SHORT_RETRY_MS = 1_000;
/** How long a request is retried if nothing else would repeat it soon. */
export const LONG_RETRY_MS = 30_000;
const LONGEST_YIELD_SECONDS = 60;
const BACKOFF = { firstMs: 50, longestMs: 1_000, jitter: true };

/** Repeats a request after server errors, until `retryMs` have passed or the signal aborts. `onError` gets the first error. */
export async function retrying<T>(
  retryMs: number,
  request: () => Promise<T>,
  signal: AbortSignal,
  onError?: (error: unknown) => void,
): Promise<T> {
  const until = performance.now() + retryMs;
  for (let failures = 1; ; failures += 1) {
    try {
      return await request();
    } catch (error) {
      if (failures === 1) onError?.(error);
      const mayRepeat = error instanceof QueueServerException && performance.now() < until;
      if (mayRepeat) setMaxListeners(0, signal);
      if (!mayRepeat || !(await sleep(backoffMs(failures, BACKOFF), signal))) throw error;
    }
  }
}

/** What the deliveries of a worker do when the state store fails. */
export class Outages {
  readonly #connection: QueueConnection;
  readonly #worker: WorkerContext;

  constructor(connection: QueueConnection, worker: WorkerContext) {
    this.#connection = connection;
    this.#worker = worker;
  }

  retry<T>(delivery: HeldDelivery, retryMs: number, request: () => Promise<T>): Promise<T> {
    return retrying(retryMs, request, this.#worker.stopped, (error) => this.log(delivery, error));
  }

  /** For a request that the handler waits for. An outage that lasts must not cost the job an attempt. */
  retryOrInterrupt<T>(delivery: HeldDelivery, request: () => Promise<T>): Promise<T> {
    const log = (error: unknown) => error instanceof QueueServerException && this.log(delivery, error);
    return retrying(LONG_RETRY_MS, request, this.#worker.stopped, log).catch(async (error: unknown) => {
      if (error instanceof QueueServerException) delivery.interruption ??= await this.requeue(error);
      throw error;
    });
  }

  async requeue(error: unknown, seconds = OUTAGE_DELAY_SECONDS): Promise<Verdict> {
    const delaySeconds = Math.min(seconds, this.#connection.backend.capabilities.maxReleaseDelaySeconds);
    // A backend without delays would redeliver the job in a busy loop.
    if (delaySeconds === 0) await sleep(1_000, this.#worker.stopped);
    return { action: 'requeue', error, delaySeconds };
  }

  /** Requeues a job because another one of its key is running. If both may yield, give them different `extraSeconds`. */
  yieldTo(running: StatusView, key: string, extraSeconds: number): Promise<Verdict> {
    const reason = new Error(`Another job with the same ${key} is still running.`);
    return this.requeue(reason, secondsToYieldTo(running) + extraSeconds);
  }

  log({ job }: HeldDelivery, error: unknown): void {
    this.#worker.log.job('warn', 'job.status-unavailable', job, null, { error: errorText(error).message });
  }
}

/** The delay grows with the other run, because SQS counts each delivery towards its redrive policy. */
export function secondsToYieldTo({ value }: StatusView): number {
  const seconds = Math.max(1, Math.round((Date.now() - (value?.startedAt ?? 0)) / 2_000));
  return Math.min(seconds, LONGEST_YIELD_SECONDS);
}
