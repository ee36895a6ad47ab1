import * as v from 'valibot';
import {
  DELAY_SECONDS,
  InvalidStepException,
  type JobBody,
  parseArgument,
  POSITIVE_SECONDS,
  type StepType,
} from '../../contract/index.js';
import { decryptResult, openArguments, RESULT } from '../../encryption/index.js';
import {
  BOOLEAN,
  type EntriesOf,
  integer,
  knownOptions,
  must,
  parseOptions,
  type Schema,
  strictOptions,
} from '../../internal/options.js';
import {
  adviceFor,
  type ChildOptions,
  type Eventually,
  generatorError,
  isGenerator,
  type JobDefinition,
  type JobResult,
  JobSteps,
  type PushableJob,
  type ReceivedSignal,
  redactArguments,
  REDACTED,
  type SleepOptions,
  type StepContext,
  type StepOptions,
  STORED_BACKOFF,
  type WaitForOptions,
} from '../../jobs/index.js';
import {
  type CheckedPush,
  definitionOfPushed,
  encodePush,
  parsePushOptions,
  storedResult,
} from '../../queue/index.js';
import { isInStep, makeAttempts, type Work } from './attempts.js';
import { failedByChild } from './child-errors.js';
import { decryptStep, PURPOSES } from './encrypted-steps.js';
import { RetryGate } from './retry-gate.js';
import { type Ending, Runner, type WaitEnd } from './runner.js';
import { Interruption, type Session } from './session.js';
import {
  errorOfStep,
  failed,
  HIDDEN,
  STEP_NAME,
  type StoredStep,
  succeeded,
  valueOf,
} from './stored-step.js';
import { WatchedPromise } from './watched-promise.js';

const MAX_STEPS = 1_000;
/** How long the replay before the undos may be busy outside its steps, while an undo is still missing. */
const UNDO_LINGER_MS = 1_000;

const FUNCTION = must('a function', v.function(), { secret: true });
const FLAG = v.optional(BOOLEAN);
const RUN_OPTIONS = strictOptions({
  maxAttempts: v.optional(integer(1)),
  backoff: v.optional(STORED_BACKOFF),
  undo: v.optional(FUNCTION),
  sensitive: FLAG,
  added: FLAG,
} satisfies EntriesOf<StepOptions>);
const SLEEP_OPTIONS = v.pipe(
  strictOptions({
    seconds: v.optional(DELAY_SECONDS),
    until: v.optional(must('a valid Date', v.date())),
    added: FLAG,
  }),
  v.check(
    ({ seconds, until }) => (seconds === undefined) !== (until === undefined),
    'needs either seconds or until.',
  ),
);
const WAIT_OPTIONS = strictOptions({
  signals: v.optional(
    must('an array of 1 to 20 names', v.pipe(v.array(STEP_NAME), v.nonEmpty(), v.maxLength(20))),
  ),
  timeoutSeconds: v.optional(POSITIVE_SECONDS),
  sensitive: FLAG,
  added: FLAG,
} satisfies EntriesOf<WaitForOptions>);
const CHILD_OPTIONS = knownOptions(
  ['queue', 'priority', 'maxAttempts', 'backoff', 'group', 'metadata', 'added'],
  { adviceFor },
);

type Task = (stored: StoredStep | undefined) => Promise<StoredStep>;

function parse<Output>(call: string, schema: Schema<Output>, input: unknown): Output {
  return parseOptions(call, schema, input, InvalidStepException);
}

/** The `JobSteps` of one delivery. */
export class HandlerSteps extends JobSteps {
  readonly runner: Runner;
  readonly #session: Session;
  readonly #gate: RetryGate;
  readonly #names = new Set<string>();
  readonly #signalNames = new Set<string>();
  /** While the job is undoing, the steps whose undos the replay has yet to reach. */
  readonly #missing: Set<string> | null;
  readonly #undos = new Map<string, Work>();
  #lastPush: Promise<unknown> = Promise.resolve();
  #hasStarted = false;

  constructor(session: Session) {
    super();
    const { isUndoing, journal, view } = session;
    this.#session = session;
    this.#gate = new RetryGate(session);
    this.#missing = isUndoing ? new Set(journal.undos.map(({ name }) => name)) : null;
    const timeoutMs = (session.delivery.definition?.timeoutSeconds ?? Infinity) * 1_000;
    const undoMs = isUndoing ? Math.min(UNDO_LINGER_MS, timeoutMs / 4) : 0;
    this.runner = new Runner(session, (view.value?.lingerMs ?? 0) + undoMs);
  }

  /** Runs the handler. If the job is undoing, that is a replay which only collects the undos, and those run next. */
  async drive(handler: () => Promise<unknown>): Promise<Ending> {
    this.#hasStarted = true;
    if (this.#missing === null) return this.runner.drive(handler);
    let thrown: Ending | undefined;
    // Another branch of the handler may reach its steps after this one has ended.
    await this.runner.drive(async () => {
      await handler().catch((error: unknown) => (thrown = { how: 'threw', error }));
      return this.runner.block();
    });
    const session = this.#session;
    const runner = new Runner(session);
    const { job, maxAttempts } = session.delivery;
    // The error may be transient, and the job's next attempt would then reach the undos.
    if (thrown && this.#missing.size > 0 && job.attempts < maxAttempts) return thrown;
    return runner.drive(async () => {
      for (const { name } of session.journal.undos) {
        const work = this.#undos.get(name);
        if (work === undefined) return;
        await runner.step(work, (stored) => makeAttempts(session, runner, this.#gate, work, stored));
      }
    });
  }

  run<Value>(
    name: string,
    call: (step: StepContext) => Eventually<Value>,
    options?: StepOptions<Value>,
  ): Promise<Value> {
    return this.#step('steps.run()', name, 'run', options, (subject) => {
      parse(`${subject}: the second argument`, FUNCTION, call);
      const { undo, sensitive, ...retries } = parse(subject, RUN_OPTIONS, options ?? {});
      if (isGenerator(undo)) throw generatorError(`${subject}: undo`, InvalidStepException);
      const known = this.#session.journal.steps.get(name);
      if (this.#missing?.delete(name)) {
        const undoStep = (step: StepContext): unknown => undo?.(this.#valueOf(known as StoredStep), step);
        if (undo) this.#undos.set(name, { name, type: 'undo', ...retries, call: undoStep });
        if (this.#missing.size === 0) this.runner.halt(new Interruption('All undos are known.'));
      }
      const work: Work = { name, type: 'run', ...retries, hasUndo: undo && true, sensitive, call };
      return (stored) => makeAttempts(this.#session, this.runner, this.#gate, work, stored);
    });
  }

  sleep(name: string, options: SleepOptions): Promise<void> {
    return this.#step('steps.sleep()', name, 'sleep', options, (subject) => {
      const { seconds = 0, until: time } = parse(subject, SLEEP_OPTIONS, options);
      return async (stored) => {
        const endOf = (now: number): number =>
          Math.max(time?.getTime() ?? 0, now + Math.ceil(seconds * 1_000));
        const step = stored ?? (await this.#begin({ name, type: 'sleep' }, endOf));
        return this.#waitOn(step, () => this.#timeout(step, undefined));
      };
    });
  }

  waitFor<Data>(name: string, options: WaitForOptions = {}): Promise<ReceivedSignal<Data>> {
    return this.#step('steps.waitFor()', name, 'signal', options, (subject) => {
      const { signals = [name], timeoutSeconds, sensitive } = parse(subject, WAIT_OPTIONS, options);
      if (signals.some((each) => this.#signalNames.add(each).size > MAX_STEPS))
        throw new InvalidStepException(
          `${subject}: a job can wait for ${MAX_STEPS} names. Put ids in the signal's data.`,
        );
      const { signalWaits, isUndoing } = this.#session;
      if (!isUndoing) signalWaits.add(name, signals);
      return async (stored) => {
        const endOf = (now: number): number | undefined =>
          timeoutSeconds && now + Math.ceil(timeoutSeconds * 1_000);
        const begin = () =>
          this.#begin({ name, type: 'signal', signals }, endOf).finally(signalWaits.beginning(name));
        const step = { ...(stored ?? (await begin())), signals };
        return this.#waitOn(step, () => this.#takeSignal(step, sensitive) ?? this.#timeout(step, null));
      };
    });
  }

  job<J extends PushableJob>(name: string, job: J, given: ChildOptions = {}): Promise<JobResult<J>> {
    const session = this.#session;
    const { children } = session.parts.steps;
    return this.#step('steps.job()', name, 'job', given, (call) => async (stored) => {
      let step = stored;
      if (!step?.isPushed) {
        parseArgument(call, CHILD_OPTIONS, given);
        const { added, ...pushOptions } = given;
        parse(`${call}: added`, FLAG, added);
        const options = parsePushOptions(call, pushOptions);
        const push = children.check({ job, definition: definitionOfPushed(job, call), options, call });
        // A job that is not serializable must fail here, because an error of the push counts as an outage.
        this.#warnOfSecrets(push.definition, encodePush(push, null).body);
        step = await this.#pushChild(name, push, stored);
      }
      const id = step.child as string;
      return this.#waitOn(step, () => {
        const outcome = session.outcomes.get(id);
        // The next delivery resumes a suspended child.
        if (outcome === undefined || outcome.isSuspended) return undefined;
        const { error, finishedAt, leftovers } = outcome;
        if (error) return { ...failedByChild(error, session.secrets, session.keyring), finishedAt };
        const { result, exactResult } = decryptResult(session.keyring, RESULT, outcome);
        const hasSecrets = exactResult !== undefined && JSON.stringify(result).includes(REDACTED);
        const hidden = hasSecrets && ({ isSensitive: true, value: { result, exactResult } } as const);
        return { ...succeeded({ result, exactResult }), shown: undefined, ...hidden, finishedAt, leftovers };
      });
    });
  }

  /**
   * The child's id is stored with the child or before it, so that a crash neither pushes a second child nor hides this one from
   * a cancellation.
   */
  async #pushChild(name: string, push: CheckedPush, stored: StoredStep | undefined): Promise<StoredStep> {
    const session = this.#session;
    const { children } = session.parts.steps;
    const parent = { id: session.delivery.job.id, deadlineAt: session.deadlineAt };
    let step = stored ?? { name, type: 'job', state: 'waiting', startedAt: session.now, child: push.id };
    await children.withJob({ ...push, id: step.child as string }, parent, async (template) => {
      if (stored === undefined) step = await session.store(step, children.newChild(template));
      if (step.isPushed) return [{ status: 'applied' }];
      await session.keepCopy();
      const resumption =
        step.resumes === undefined ? undefined : { endedAt: step.resumes, turn: this.#lastPush };
      return (this.#lastPush = session.request(() => children.push(template, resumption)));
    });
    return step.isPushed ? step : session.store({ ...step, isPushed: true });
  }

  /** A wrong call fails the job past every `catch`, because each replay would repeat it. */
  #step<Value>(
    call: string,
    name: string,
    type: StepType,
    options: Pick<StepOptions, 'added' | 'sensitive'> | undefined,
    prepare: (subject: string) => Task,
  ): Promise<Value> {
    let step: Promise<StoredStep>;
    let onAwait: (() => void) | undefined;
    if (isInStep(this.#session) || !this.#hasStarted || this.#session.hasFailed) {
      const advice = 'Call it in the handler, and not in a step, an undo, a middleware or @OnJobFailed().';
      step = Promise.reject(new InvalidStepException(`${call} cannot start a step here. ${advice}`));
    } else {
      try {
        this.#checkName(call, name, type);
        const task = prepare(`${call} of "${name}"`);
        const id = { name, type };
        onAwait = this.runner.expectAwait(id);
        const known = this.#session.journal.steps.get(name);
        if (known === undefined || known.state === 'waiting') this.#session.assertRoom(call);
        // A wait that has timed out has nothing to hide.
        const isShown = known?.state === 'succeeded' && !known.isSensitive && known.shown !== null;
        if (options?.sensitive && isShown) this.#session.hideLate(known);
        if (this.#missing === null) step = this.runner.step(id, task);
        else
          step =
            options?.added && this.#isNewerThanDebts(name)
              ? this.runner.skip(id)
              : this.runner.step(id, null);
      } catch (error) {
        this.runner.halt(error);
        step = this.runner.block();
      }
    }
    const { signalWaits } = this.#session;
    const pass = (finished: StoredStep): Value => {
      signalWaits.notePassed(name);
      return this.#valueOf(finished) as Value;
    };
    const promise = WatchedPromise.of(step, pass, onAwait);
    if (onAwait) signalWaits.watch(name, promise);
    return promise;
  }

  /** No step with an undo can have depended on such a step, whose outcome may lead the replay away from the undos. */
  #isNewerThanDebts(name: string): boolean {
    const { journal } = this.#session;
    const step = journal.steps.get(name);
    if (step === undefined || step.state === 'waiting') return true;
    return journal.undos.every((each) => journal.placeOf(each) < journal.placeOf(step));
  }

  /** Only its own class tells a viewer which arguments of a child are secret. */
  #warnOfSecrets(child: JobDefinition, body: string): void {
    const { secrets, parts, keyring } = this.#session;
    if (secrets.isEmpty) return;
    const args = openArguments(keyring, (JSON.parse(body) as JobBody).args);
    if (secrets.foundIn(redactArguments(child, args)).length > 0)
      parts.steps.tracker.connection.warnOnce(
        `Job ${child.name} gets a sensitive value of its parent, and shows it to viewers. Mark that argument as sensitive.`,
      );
  }

  #checkName(call: string, name: string, type: StepType): void {
    parse(`${call}: name`, STEP_NAME, name);
    const invalid = (problem: string): Error => new InvalidStepException(`${call}: ${problem}`);
    if (this.#names.has(name))
      throw invalid(
        `the name "${name}" is used twice. In a loop, add an id or the index, as in \`${name}-\${index}\`.`,
      );
    if (this.#names.add(name).size > MAX_STEPS)
      throw invalid(
        `a job can have ${MAX_STEPS} steps. Loop inside one step with checkpoint(), or use a batch.`,
      );
    const stored = this.#session.journal.steps.get(name)?.type ?? type;
    if (stored !== type)
      throw invalid(`"${name}" is stored as a ${stored} step. Give the new step another name.`);
  }

  #valueOf(stored: StoredStep): unknown {
    const step = decryptStep(this.#session.keyring, stored);
    if (step.state === 'failed') throw errorOfStep(step);
    return valueOf(this.#session.delivery.job.class, step.value, this.#session.secrets);
  }

  /** Stores the start of a wait, so that no replay moves its end. */
  async #begin(
    fields: Pick<StoredStep, 'name' | 'type' | 'signals'>,
    endOf: (now: number) => number | undefined,
  ): Promise<StoredStep> {
    const session = this.#session;
    const startedAt = await session.refresh();
    const until = endOf(startedAt);
    if ((until ?? startedAt) < session.deadlineAt)
      return session.store({ ...fields, state: 'waiting', startedAt, until });
    throw (
      session.missedDeadline() ??
      new InvalidStepException(
        `The step "${fields.name}" would wait past the job's deadline, ${new Date(session.deadlineAt).toISOString()}. ` +
          'Wait less, or raise `steps: { deadlineSeconds }`.',
      )
    );
  }

  async #waitOn(waiting: StoredStep, check: () => WaitEnd | undefined): Promise<StoredStep> {
    const { delivery, parts, keyring } = this.#session;
    const { telemetry } = parts.steps.tracker.connection;
    const step = await this.#session.store({ ...waiting, ...(await this.runner.wait(waiting, check)) });
    const waitedMs = Math.max(this.#session.now - step.startedAt, 0);
    const span = telemetry.startStep(delivery.job, {
      name: step.name,
      type: step.type,
      attempt: 1,
      waitedMs,
    });
    telemetry.endStep(
      span,
      delivery.job,
      step.state === 'failed' ? errorOfStep(decryptStep(keyring, step)) : undefined,
    );
    return step;
  }

  #timeout({ until = Infinity }: StoredStep, result: null | undefined): WaitEnd | undefined {
    return until <= this.#session.view.now ? { ...succeeded({ result }), finishedAt: until } : undefined;
  }

  /** `signal()` decides whether a signal is in time. So the wait takes any that was accepted, however late the job runs. */
  #takeSignal({ name: step, startedAt }: StoredStep, isSensitive = false): WaitEnd | undefined {
    const session = this.#session;
    const signal = session.signalWaits.take(step, session.view.value);
    if (signal === undefined) return undefined;
    const { id, name, at } = signal;
    const data = decryptResult(session.keyring, PURPOSES.signal(name), signal.data);
    const job = session.delivery.job.class;
    try {
      const received = { name, data: valueOf(job, data) };
      const stored = storedResult(job, received.data === undefined ? { name } : received);
      // The data may have secrets that nothing marks, so at most the name is shown.
      return {
        ...succeeded(stored),
        ...(isSensitive ? HIDDEN : { shown: name }),
        signal: id,
        finishedAt: Math.max(at, startedAt),
      };
    } catch (error) {
      return { ...failed(error, session.secrets), signal: id, finishedAt: at };
    }
  }
}
