import { AsyncLocalStorage, createHook, executionAsyncResource } from 'node:async_hooks';
import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import { JobReconstructionException, QueuedJob } from '../../contract/index.js';
import { inCleanContext } from '../../internal/clean-context.js';
import type { ObservedCalls } from '../../internal/observed-promise.js';
import { recordMakers } from '../../internal/promise-maker.js';
import {
  cannotComplete,
  type JobDefinition,
  JobDelivery,
  type JobOwner,
  noteDecrypted,
  rebuildJob,
  Secrets,
} from '../../jobs/index.js';
import { cleanText, storedPiece, storedProgress, storedResult, TelemetryGuard } from '../../queue/index.js';
import { throughMiddleware } from '../delivery/middleware.js';
import { readable } from '../delivery/verdict.js';
import type { WorkerDependencies } from '../options.js';
import { errorFields, WorkerLog } from '../report/log.js';
import type { ChildGuard } from './child-guard.js';
import { MemoryForecast } from './memory-forecast.js';
import type { FlowResult, ParentChannel, RunOutcome, RunRequest } from './protocol.js';
import { ReportBuffer } from './report-buffer.js';
import { type Packed, packError, packResult, unpack } from './transfer.js';

/** The worker shortens a line of the log further. */
const MAX_LINE_LENGTH = 2_000;
/** Async resources that can serve many jobs, such as the sockets of a pool. They keep the context of the job that has opened them. */
const CONNECTIONS = new Set(['TCPWRAP', 'TLSWRAP', 'PIPEWRAP', 'UDPWRAP', 'HTTP2SESSION', 'MESSAGEPORT']);
/** Marks those resources, and everything that their callbacks start. */
const VIA_CONNECTION = Symbol('kinetis-queue:via-connection');
/** On Bun, the call would run the hook that has made it. */
const isViaConnection = (): boolean =>
  process.versions['bun'] === undefined && VIA_CONNECTION in executionAsyncResource();

interface Dependencies extends Omit<WorkerDependencies, 'connection'> {
  readonly parent: ParentChannel;
  /** For the entries that belong to no job. */
  readonly log: WorkerLog;
  readonly guard: ChildGuard;
}

interface Run extends JobOwner {
  readonly id: number;
  readonly request: RunRequest;
  readonly definition: JobDefinition | null;
  readonly log: WorkerLog;
  readonly controller: AbortController;
  readonly reports: ReportBuffer;
  writes?: ObservedCalls;
  /** Only the first outcome counts. */
  end(outcome: RunOutcome): void;
}

/** Runs the middleware and the handler of one job at a time, in a child. Everything else stays with the worker. */
export class ChildRunner {
  readonly #dependencies: Dependencies;
  /** The run whose code is executing, which may have ended long ago. */
  readonly #owner = new AsyncLocalStorage<Run>();
  readonly #logs = new Map<string, WorkerLog>();
  readonly #memory = new MemoryForecast();
  #current: Run | null = null;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    createHook({
      init: (_id, type, _trigger, resource) => {
        if (CONNECTIONS.has(type) || isViaConnection()) Reflect.set(resource, VIA_CONNECTION, true);
      },
    }).enable();
    const makerOf = recordMakers(() => this.#owner.getStore());
    process.on('unhandledRejection', (error, promise) =>
      this.#onUnhandled(error, 'unhandledRejection', makerOf(promise)),
    );
    process.on('uncaughtException', (error, origin) => this.#onUnhandled(error, origin));
  }

  async run(id: number, request: RunRequest): Promise<RunOutcome> {
    const { parent, registry, guard, inContext = (work) => work() } = this.#dependencies;
    const { queue, header, body, leaseSeconds, maxMemoryMb } = request;
    const before = this.#memory.usage(maxMemoryMb);
    // A job with another limit may have filled the process. A new process would not help the first job.
    const hasRoom =
      id === 1
        ? before.residentMb <= (maxMemoryMb ?? 0)
        : maxMemoryMb === undefined || this.#memory.hasRoomFor(body.class, maxMemoryMb, before);
    if (request.confirmsStart) parent.notify('started');
    if (!hasRoom) return { type: 'tooLarge', memoryMb: before.residentMb };
    const log = this.#logOf(request);
    const reports = new ReportBuffer(parent, id);
    const outcome = await new Promise<RunOutcome>((end, reject) => {
      const job = new QueuedJob({ queue, header, body, leaseSeconds, handle: null });
      const definition = registry.find(job.class);
      const secrets = Secrets.of(definition, noteDecrypted(body.args, request.decrypted));
      // The worker redacts what the job reports, so it needs the secrets of the results that the job reads here.
      secrets.onReceived = (received) => parent.notify('secrets', id, received);
      const controller = new AbortController();
      const run = { id, request, job, definition, secrets, log, controller, reports, end };
      this.#current = run;
      guard.startJob(maxMemoryMb);
      inCleanContext(() => this.#owner.run(run, () => inContext(() => this.#handle(run))), [run]).then(
        end,
        reject,
      );
    });
    if (this.#current !== null) this.#current.hasEnded = true;
    this.#current = null;
    reports.flush();
    const after = this.#memory.usage(maxMemoryMb);
    this.#memory.noteJob(body.class, before, after, guard.peakMb);
    const stopTimeout = (): void => parent.notify('ended');
    if (
      outcome.type !== 'unhandled' &&
      !this.#memory.hasRoomFor(body.class, maxMemoryMb, after, stopTimeout)
    ) {
      const advice = 'If this follows every job, raise the limit, or load what the job keeps at boot.';
      log.worker('log', 'worker.child-retired', { childPid: process.pid, job: body.class, advice });
      parent.notify('retire');
    }
    return outcome;
  }

  abort(reason: Packed): void {
    const run = this.#current;
    if (run !== null) this.#owner.run(run, () => run.controller.abort(unpack(reason)));
  }

  async #handle(run: Run): Promise<RunOutcome> {
    const { scopes, middleware = [], telemetry, guard } = this.#dependencies;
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
        run.secrets.readAgain(definition, job.args);
        const span = hooks.continueJob(job, request.carrier);
        return (returned = await hooks.within(span, job, () => scope.handle(instance)));
      });
      if (run.writes) await run.writes.assertNoneIgnored();
      // The memory that a copy needs must not kill a job that has finished.
      guard.endJob();
      return outcomeOfResult(run, returned);
    } catch (error) {
      guard.endJob();
      return { type: 'threw', error: packError(readable(error), run.secrets.forStorage), isRebuilt };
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
    const { id, job, log, controller, reports } = run;
    const { connection, maxAttempts } = run.request;
    // The worker redacts these values, and must not find them redacted already. A line is redacted here only before a cut.
    const progressOf = (value: unknown) =>
      job.body.track === undefined ? null : storedProgress(job.class, value, (text) => text);
    const lineOf = (text: string): string =>
      text.length > MAX_LINE_LENGTH ? cleanText(text, MAX_LINE_LENGTH, run.secrets.forStorage) : text;
    return new JobDelivery({
      job,
      connection,
      maxAttempts,
      get signal() {
        return controller.signal;
      },
      extend: (seconds) => parent.call('extend', id, seconds),
      complete: () => Promise.reject(cannotComplete(job.class)),
      onProgress: (value) => reports.progress(progressOf(value)),
      onLog: (line) => reports.log(lineOf(String(line))),
      readResults: async () => {
        const { results, secrets } = await parent.call('results', id);
        run.secrets.receive(secrets);
        return resultsOf(results);
      },
      pauseFor: (...args) => parent.call('pauseFor', id, ...args),
      spend: async (amount) => {
        const spent = await parent.call('spend', id, amount);
        return (actual) => parent.call('correct', id, spent, actual);
      },
      write: (data, calls) => {
        run.writes = calls;
        return parent.call('write', id, storedPiece(data));
      },
      warn: (event, call, error) => log.job('warn', event, job, null, { call, ...fieldsOf(error, run) }),
      warnOfObservable: (warning) => log.observableIgnored(warning),
    });
  }

  /**
   * The rejection of an earlier job leaves the current job running. Any other error may have cut off a callback for which
   * that job waits, so its run ends.
   */
  #onUnhandled(error: unknown, origin: NodeJS.UncaughtExceptionOrigin, maker?: Run): void {
    const context = maker ?? this.#owner.getStore();
    const isOwn = context === this.#current;
    // The callback of a connection that an earlier job has opened may belong to any job.
    const owner = isOwn || !isViaConnection() ? context : undefined;
    // Outside a job, the application's own listener decides, as it does in the worker.
    if (context === undefined && origin === 'unhandledRejection' && process.listenerCount(origin) > 1) return;
    this.#dependencies.parent.notify('retire');
    const fields = { origin, ...fieldsOf(error, context, this.#current) };
    if (owner === undefined) {
      this.#dependencies.log.worker('error', 'worker.child-error', fields);
    } else if (!isOwn) {
      owner.log.job('error', 'job.late-error', owner.job, null, fields);
      if (origin === 'unhandledRejection') return;
    }
    this.#current?.end({
      type: 'unhandled',
      origin,
      error: packError(error, this.#current.secrets.forStorage),
      isOwn,
    });
  }

  /** A log is kept, because it gives some warnings only once. */
  #logOf({ connection, worker }: RunRequest): WorkerLog {
    const create = () => new WorkerLog(this.#dependencies.logger, connection, worker);
    return this.#logs.getOrInsertComputed(`${connection}/${worker}`, create);
  }
}

function fieldsOf(error: unknown, ...runs: (Run | null | undefined)[]): ReturnType<typeof errorFields> {
  return errorFields(error, Secrets.forDisplayOfAll(runs.flatMap((run) => run?.secrets ?? [])));
}

/** The result is checked here, because its copy has lost the classes and functions that make it invalid. */
function outcomeOfResult({ job, request }: Run, returned: unknown): RunOutcome {
  try {
    return { type: 'returned', result: storedResult(job.class, returned) };
  } catch (error) {
    const copy = request.copiesResult ? packResult(returned) : null;
    return { type: 'returnedUnstorable', copy, error: packError(error) };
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
