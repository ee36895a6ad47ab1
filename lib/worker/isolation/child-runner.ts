import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import { JobReconstructionException, QueuedJob } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { cannotComplete, type JobDefinition, JobDelivery, rebuildJob, secretsOf } from '../../jobs/index.js';
import { storedProgress, storedResult, TelemetryGuard } from '../../queue/index.js';
import { throughMiddleware } from '../delivery/middleware.js';
import { readable } from '../delivery/verdict.js';
import type { WorkerDependencies } from '../options.js';
import { errorFields, WorkerLog } from '../report/log.js';
import { BYTES_IN_MB, type ChildGuard } from './child-guard.js';
import type { FlowResult, ParentChannel, RunOutcome, RunRequest } from './protocol.js';
import { pack, type Packed, unpack } from './transfer.js';

interface Dependencies extends Omit<WorkerDependencies, 'connection'> {
  readonly parent: ParentChannel;
  /** For the entries that belong to no job. */
  readonly log: WorkerLog;
  readonly guard: ChildGuard;
}

interface Run {
  readonly id: number;
  readonly request: RunRequest;
  readonly job: QueuedJob;
  readonly definition: JobDefinition | null;
  readonly log: WorkerLog;
  readonly controller: AbortController;
  /** Only the first outcome counts. */
  end(outcome: RunOutcome): void;
}

/** Runs the middleware and the handler of one job at a time, in a child. Everything else stays with the worker. */
export class ChildRunner {
  readonly #dependencies: Dependencies;
  /** The run whose code is executing, which may have ended long ago. */
  readonly #owner = new AsyncLocalStorage<Run>();
  readonly #logs = new Map<string, WorkerLog>();
  #current: Run | null = null;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    dependencies.guard.watchCallbacks(() => {
      const owner = this.#owner.getStore();
      return owner !== undefined && owner !== this.#current;
    });
    process.on('unhandledRejection', (error) => this.#onUnhandled(error, 'unhandledRejection'));
    process.on('uncaughtException', (error, origin) => this.#onUnhandled(error, origin));
  }

  async run(id: number, request: RunRequest): Promise<RunOutcome> {
    const { parent, registry, guard, inContext = (work) => work() } = this.#dependencies;
    const { queue, header, body, leaseSeconds, maxMemoryMb } = request;
    const isTooLarge = (): boolean => maxMemoryMb !== undefined && memoryMb() > maxMemoryMb;
    if (request.confirmsStart) parent.notify('started');
    if (isTooLarge()) return { type: 'tooLarge', memoryMb: memoryMb() };
    const outcome = await new Promise<RunOutcome>((end, reject) => {
      const job = new QueuedJob({ queue, header, body, leaseSeconds, handle: null });
      const definition = registry.find(job.class);
      const run = {
        id,
        request,
        job,
        definition,
        log: this.#logOf(request),
        controller: new AbortController(),
        end,
      };
      this.#current = run;
      guard.startJob(maxMemoryMb, definition?.timeoutSeconds ?? undefined);
      inCleanContext(() => this.#owner.run(run, () => inContext(() => this.#handle(run)))).then(end, reject);
    });
    this.#current = null;
    guard.endJob();
    if (isTooLarge()) parent.notify('retire');
    return outcome;
  }

  abort(reason: Packed): void {
    const run = this.#current;
    if (run !== null) this.#owner.run(run, () => run.controller.abort(unpack(reason)));
  }

  async #handle(run: Run): Promise<RunOutcome> {
    const { scopes, middleware = [], telemetry } = this.#dependencies;
    const { job, definition, log, request, controller } = run;
    const hooks = new TelemetryGuard(telemetry, request.connection, (...args) => log.observerFailed(...args));
    const delivery = this.#deliveryOf(run);
    const scope = scopes.open(definition, delivery);
    let returned: unknown;
    let isRebuilt = true;
    try {
      await throughMiddleware(middleware, scope, delivery, async () => {
        // Without middleware, no time has passed, and creating the signal is slow.
        if (middleware.length > 0) controller.signal.throwIfAborted();
        isRebuilt = false;
        if (definition === null) throw notInChild(job);
        const instance = rebuildJob(definition, job.body);
        isRebuilt = true;
        const span = hooks.continueJob(job, request.carrier);
        return (returned = await hooks.within(span, job, () => scope.handle(instance)));
      });
      return outcomeOfResult(job, returned);
    } catch (error) {
      return { type: 'threw', error: pack(readable(error)), isRebuilt };
    } finally {
      await scope
        .dispose()
        .catch((error: unknown) => log.job('error', 'job.disposal-failed', job, null, fieldsOf(error, run)));
      // Node reports a promise that the handler has rejected and dropped only now.
      await nextEventLoopTurn();
    }
  }

  #deliveryOf(run: Run): JobDelivery {
    const { parent } = this.#dependencies;
    const { id, job, log, controller } = run;
    const { connection, maxAttempts } = run.request;
    // The worker redacts, because only it knows all secrets of the job.
    const progressOf = (value: unknown) =>
      job.body.track === undefined ? null : storedProgress(job.class, value, (text) => text);
    return new JobDelivery({
      job,
      connection,
      maxAttempts,
      get signal() {
        return controller.signal;
      },
      extend: (seconds) => parent.call('extend', id, seconds),
      complete: () => Promise.reject(cannotComplete(job.class)),
      onProgress: (value) => parent.call('progress', id, progressOf(value)),
      onLog: (line) => parent.notify('log', id, String(line)),
      readResults: async () => resultsOf(await parent.call('results', id)),
      pauseFor: (...args) => parent.call('pauseFor', id, ...args),
      warn: (event, call, error) => log.job('warn', event, job, null, { call, ...fieldsOf(error, run) }),
      warnOfObservable: (warning) => log.observableIgnored(warning),
    });
  }

  /**
   * The rejection of an earlier job leaves the current job running. Any other error may have cut off a callback for which
   * that job waits, so its run ends.
   */
  #onUnhandled(error: unknown, origin: NodeJS.UncaughtExceptionOrigin): void {
    const owner = this.#owner.getStore();
    // Outside a job, the application's own listener decides, as it does in the worker.
    if (owner === undefined && origin === 'unhandledRejection' && process.listenerCount(origin) > 1) return;
    const isOwn = owner === this.#current;
    this.#dependencies.parent.notify('retire');
    if (owner === undefined) {
      this.#dependencies.log.worker('error', 'worker.child-error', {
        origin,
        ...fieldsOf(error, this.#current),
      });
    } else if (!isOwn) {
      owner.log.job('error', 'job.late-error', owner.job, null, { origin, ...fieldsOf(error, owner) });
      if (origin === 'unhandledRejection') return;
    }
    this.#current?.end({ type: 'unhandled', origin, error: pack(error), isOwn });
  }

  /** A log is kept, because it gives some warnings only once. */
  #logOf({ connection, worker }: RunRequest): WorkerLog {
    const key = `${connection}/${worker}`;
    const log = this.#logs.get(key) ?? new WorkerLog(this.#dependencies.logger, connection, worker);
    this.#logs.set(key, log);
    return log;
  }
}

function memoryMb(): number {
  return Math.ceil(process.memoryUsage.rss() / BYTES_IN_MB);
}

function fieldsOf(error: unknown, run: Run | null): ReturnType<typeof errorFields> {
  return errorFields(error, run === null ? [] : secretsOf(run.definition, run.job.args));
}

/** The result is checked here, because its copy has lost the classes and functions that make it invalid. */
function outcomeOfResult(job: QueuedJob, returned: unknown): RunOutcome {
  try {
    return { type: 'returned', result: storedResult(job.class, returned, () => []) };
  } catch (error) {
    return { type: 'returnedUnstorable', value: pack(returned), error: pack(error) };
  }
}

function resultsOf(entries: readonly FlowResult[]): object {
  const results = {};
  for (const { name, value: packed, throws } of entries) {
    const value = unpack(packed);
    const get = (): never => {
      throw value;
    };
    Object.defineProperty(results, name, {
      enumerable: true,
      configurable: true,
      ...(throws ? { get } : { value, writable: true }),
    });
  }
  return results;
}

function notInChild(job: QueuedJob): Error {
  return new JobReconstructionException(
    'unknown-class',
    `The process for isolated jobs does not know the job "${job.class}". Import its handler into the module that the file in ` +
      'isolation.entry passes to runWorker().',
  );
}
