import { decodeItem, type JobSpan, type NewJob, type QueuedJob } from '../contract/index.js';
import { cannotComplete, JobDelivery, Secrets } from '../jobs/index.js';
import { Chains, TelemetryGuard, type Verdict } from '../queue/index.js';
import { throughMiddleware } from './delivery/middleware.js';
import { APPLIED } from './delivery/settlement.js';
import { fail, rebuild, SUCCEED } from './delivery/verdict.js';
import type { WorkerDependencies } from './options.js';
import { errorFields, WorkerLog } from './report/log.js';
import { endSpan } from './report/reporter.js';

interface InlineRunnerDependencies extends Omit<WorkerDependencies, 'connection' | 'listeners'> {
  /** The name of the connection. */
  readonly connection: string;
}

/**
 * Runs a job inside its push, for `sync()`. The job is rebuilt and gets its own scope, as in a worker. There is one attempt
 * and no settlement, and no events are emitted, because the caller gets the outcome.
 */
export class InlineRunner {
  readonly #dependencies: InlineRunnerDependencies;
  readonly #log: WorkerLog;
  readonly #telemetry: TelemetryGuard;
  readonly #chains: Chains;

  constructor(dependencies: InlineRunnerDependencies) {
    const { connection, logger, telemetry } = dependencies;
    this.#dependencies = dependencies;
    const log = new WorkerLog(logger, connection, 'inline');
    this.#log = log;
    this.#telemetry = new TelemetryGuard(telemetry, connection, (...args) => log.observerFailed(...args));
    this.#chains = new Chains(this.#telemetry);
  }

  /** Runs the job and the rest of its chain. Rejects with the first error of a job, or else of a scope's disposal. */
  async run(pushed: NewJob): Promise<void> {
    const job = decode(pushed);
    const span = await (this.#dependencies.inContext?.(() => this.#run(job)) ?? this.#run(job));
    const followUps = this.#telemetry.within(span, job, () => this.#chains.nextLink(job));
    try {
      for (const next of followUps?.jobs ?? []) await this.run(next);
      followUps?.end();
    } catch (error) {
      followUps?.end(error, 'refused');
      throw error;
    }
  }

  async #run(job: QueuedJob): Promise<JobSpan | null> {
    const { connection, registry, scopes, middleware = [] } = this.#dependencies;
    const telemetry = this.#telemetry;
    const definition = registry.find(job.class);
    const secrets = Secrets.of(definition, job.args);
    const fieldsOf = (error: unknown) => errorFields(error, secrets.forDisplay);
    const delivery = new JobDelivery({
      job,
      connection,
      maxAttempts: job.maxAttempts ?? 0,
      signal: new AbortController().signal,
      extend: async () => {},
      ...(definition?.isolated && { complete: () => Promise.reject(cannotComplete(job.class)) }),
      warn: (event, call, error) => this.#log.job('warn', event, job, null, { call, ...fieldsOf(error) }),
      warnOfObservable: (warning) => this.#log.observableIgnored(warning),
    });
    const scope = scopes.open(definition, delivery);
    let span: JobSpan | null = null;
    const end = (verdict: Verdict): void => {
      span ??= telemetry.startJob(job);
      endSpan(telemetry, span, { job, secrets }, verdict, APPLIED);
    };
    try {
      await throughMiddleware(middleware, scope, delivery, () => {
        span = telemetry.startJob(job);
        const instance = rebuild(definition, job);
        return telemetry.within(span, job, () => scope.handle(instance));
      });
    } catch (error) {
      end(fail(error, 'fatal'));
      await scope.dispose().catch((failure: unknown) => {
        this.#log.job('error', 'job.disposal-failed', job, null, fieldsOf(failure));
      });
      throw error;
    }
    end(SUCCEED);
    await scope.dispose();
    return span;
  }
}

/** The job is decoded from its stored form, so that the handler gets the same values as on any other backend. */
function decode({ queue, header, body }: NewJob): QueuedJob {
  const decoded = decodeItem({ queue, receipt: null, header: { ...header }, body, leaseSeconds: null });
  if (decoded.kind === 'job') return decoded.job;
  throw 'error' in decoded ? decoded.error : new TypeError('The job needs a newer version of this package.');
}
