// The application's code. It does what the plan of each job says, and writes that into the ledger.
import { UnrecoverableError } from '../../lib/bullmq.js';
import {
  DeferJobException,
  defineJob,
  FailJobException,
  Job as asJob,
  type JobDelivery,
  type Queue,
} from '../../lib/index.js';
import { clock, EPOCH, type Process, sleep } from './clock.js';
import { broken, type Job, type Ledger, type Run } from './ledger.js';
import { writePieces } from './output.js';
import { type Code, isTracked, type StepPlan, STRANGER, VOCABULARY } from './plan.js';
import { argumentsIn } from './secrets.js';
import { spend } from './spending.js';

/** Longer than any lease or timeout. */
export const HANG_MS = 15_000;

export const SIGNALLED = 'The program was signalled.';

/** The pauses after 429 responses, in turn. The short one must not end the long one. */
const THROTTLE_SECONDS = [3, 1];

/** A message is also stored unencrypted, so it can hold only a secret that redaction knows. */
export const plannedError = (ledger: Ledger, run?: Run) => ({
  message: `Planned.${run?.quoted}`,
  code: `PLANNED${ledger.secret('error', run?.job.plan)}`,
});

/** Declaring the classes takes a twentieth of a short run, so runs with the same settings share them. */
const CLASSES = new Map<string, ReturnType<typeof defineClasses>>();

function defineClasses({ sensitive, timeoutSeconds, deadlineSeconds, sharesPlainClass }) {
  // The classes share their keys, which needs a common parent.
  class Parent extends defineJob('parent', { sensitive }) {}
  const define = (name: string, hasSteps: boolean) => {
    class Child extends Parent {}
    asJob({
      name,
      args: ['data'],
      timeoutSeconds,
      ...(hasSteps && { steps: { deadlineSeconds, allowDecorators: true } }),
    })(Child);
    return Object.defineProperty(Child, 'name', { value: name });
  };
  const old = Object.fromEntries(VOCABULARY.jobs.map((name) => [name, define(name, name === 'steps')]));
  return {
    old,
    new: { ...old, 'gains-steps': define('gains-steps', true) },
    [STRANGER]: sharesPlainClass ? { plain: old.plain } : { other: define('other', false) },
  };
}

export class Handlers {
  /** The job classes of the old and of the new version, and of another application. */
  readonly classes;
  /** The same classes without their marks. Workers only run these, because a push would store its secret unencrypted. */
  readonly unmarkedClasses;
  /** The secrets that each delivery has got from its own job and from others. */
  readonly #received = new WeakMap<JobDelivery, Set<string>>();
  readonly #calls = new Map<Code, number>();
  readonly #stalled = new Set<StepPlan>();

  constructor(
    private readonly ledger: Ledger,
    private readonly hit: (process: Process, fault: string, ms?: number) => void,
  ) {
    this.classes = this.#defineClasses(ledger.settings.encryptionKeys && ['pin']);
    if (ledger.settings.hasUnmarkedWorkers) this.unmarkedClasses = this.#defineClasses(false);
  }

  #defineClasses(sensitive?: string[] | false) {
    const { timeoutSeconds, hasDefaultDeadline, sharesPlainClass } = this.ledger.settings;
    const { deadlineSeconds = hasDefaultDeadline ? undefined : 7_200 } = this.ledger.settings;
    const settings = { sensitive, timeoutSeconds, deadlineSeconds, sharesPlainClass };
    return CLASSES.getOrInsertComputed(JSON.stringify(settings), () => defineClasses(settings));
  }

  handleChunk(version: string, jobs, deliveries: JobDelivery[], queue: Queue) {
    for (const delivery of deliveries) this.#receive(delivery, jobs, jobs.length > 1 && 'from-chunk');
    return Promise.allSettled(jobs.map((job, index) => this.handle(version, job, deliveries[index], queue)));
  }

  async handle(version: string, { data }, delivery: JobDelivery, queue: Queue) {
    const job = this.ledger.job(delivery.id, data);
    const { plan } = job;
    const { process, now } = clock;
    if (process.isAlive)
      job.entries.push({
        at: now,
        deliveredAt: job.deliveries.findLast((each) => each.process === process).at,
        process,
      });
    const { metadata, group = null } = plan.options;
    if ((metadata && delivery.metadata.owner !== metadata.owner) || delivery.group !== group)
      this.ledger.report(broken`wrong-options: ${job} runs without the metadata or the group of its push.`);
    if (data.pin !== this.ledger.secretOf(plan))
      this.ledger.report(broken`wrong-options: ${job} runs without the sensitive argument of its push.`);
    if (process.isAlive) this.#checkCorrection(job, data.correction);
    if (data.pin && this.ledger.settings.encryptionKeys) this.ledger.tag('encrypted', job);
    if (plan.hasProgress && this.ledger.isErasable(plan)) delivery.log(data.pin);
    this.#receive(delivery, data);
    if (delivery.scheduledAt) job.scheduledAt = delivery.scheduledAt.getTime() - EPOCH;
    let run: Run | undefined;
    if (plan.class === 'steps') await this.#steps(version, job, delivery);
    else if (plan.class === 'gains-steps' && version === 'new') {
      await delivery.steps.run('all', async ({ signal }) => {
        return (await this.#run({ job, type: 'handler' }, plan, signal)).does;
      });
      job.hasFinishedStep = true;
      job.steppedAt = Math.min(job.steppedAt, clock.now);
      await delivery.steps.sleep('rest', { seconds: 2 });
    } else {
      const inputs = plan.options.after?.length > 0 && delivery.results().catch(() => undefined);
      if (inputs) void inputs.then((results) => this.#receive(delivery, results, 'from-flow'));
      if (data.pin && job.previous && isTracked(job.previous.plan))
        void queue
          .job(job.previous.id)
          .result({ timeoutSeconds: 0 })
          .then(
            (result) => this.#receive(delivery, result, 'from-result'),
            () => undefined,
          );
      for (const part of plan.hasProgress ? ['first', 'last'] : []) {
        job.progress = `${part} of run ${job.runs.length + 1}${this.#quote(job, delivery)}`;
        void delivery.progress(job.progress);
      }
      run = await this.#run(
        { job, type: 'handler', attempt: delivery.attempts, delivery },
        plan,
        delivery.signal,
      );
      if (inputs) job.inputs = await inputs;
    }
    return this.#result(job, delivery, run);
  }

  async process({ id, data }, signal: AbortSignal) {
    // A scheduler adds several jobs from one plan. The retry of a completed job adds a copy with the same id.
    const job = this.ledger
      .named(data.name)
      .findLast(({ shownId, deliveries }) => shownId === id && deliveries.length > 0);
    await this.#run({ job, type: 'handler', isUpdated: data.isUpdated }, job.plan, signal).catch((error) => {
      const message = `Planned.${this.ledger.secretOf(job.plan)}`;
      throw error instanceof FailJobException ? new UnrecoverableError(message) : new Error(message);
    });
    return this.#result(job);
  }

  /** The job's `@OnJobFailed()` method. */
  async failed(id: string) {
    const [job] = this.ledger.withId(id);
    if (!job?.plan.hookMs) return;
    const hook = { at: clock.now, endedAt: Infinity };
    job.hooks.push(hook);
    this.ledger.tag('failure-hook', job);
    await sleep(job.plan.hookMs);
    hook.endedAt = clock.now;
  }

  async middleware({ id, signal }: JobDelivery, next: () => Promise<unknown>) {
    const job = this.ledger.withId(id).find(({ deliveries }) => deliveries.length > 0);
    if (job.plan.middleware) await this.#run({ job, type: 'middleware' }, job.plan.middleware, signal);
    return next();
  }

  /** Exception: a second message on a broker keeps the arguments with which it was sent. */
  #checkCorrection(job: Job, correction?: string) {
    const reruns = this.ledger.actions.filter((each) => each.job === job && each.correction !== undefined);
    const { deliveredAt } = job.entries.at(-1);
    const last = reruns.findLast(({ reply, endedAt }) => reply === 'retried' && endedAt < deliveredAt);
    // A call without a reply may still take effect.
    const possible = reruns.filter(
      ({ reply = 'retried', endedAt }) => reply === 'retried' && endedAt >= (last?.at ?? 0),
    );
    const isRight =
      correction === undefined ? !last : possible.some((each) => each.correction === correction);
    if (!isRight && !(this.ledger.isBroker && job.tags.has('copy')))
      this.ledger.report(broken`wrong-options: ${job} runs without the arguments of its last rerun.`);
  }

  /** Keeps the secrets in a value for later quotes. If they come from another job, it also logs them. */
  #receive(delivery: JobDelivery, value: unknown, source?: string | false) {
    const secrets = this.ledger.settings.encryptionKeys ? argumentsIn(value) : [];
    if (secrets.length === 0) return;
    this.#received.set(delivery, new Set([...(this.#received.get(delivery) ?? []), ...secrets]));
    if (!source) return;
    this.ledger.tag(source);
    delivery.log(`Got ${secrets.join(' and ')}`);
  }

  /** All secrets that the code of a job has so far. */
  #quote(job: Job, delivery?: JobDelivery) {
    return [...(this.#received.get(delivery) ?? [this.ledger.secretOf(job.plan)])].join(' and ');
  }

  #result(job: Job, delivery?: JobDelivery, run?: Run) {
    const value = `result ${job.results.length + 1} of ${job}${this.#quote(job, delivery)}`;
    if (clock.process.isAlive) job.results.push({ at: clock.now, value, run });
    return value;
  }

  async #steps(version: string, job: Job, delivery: JobDelivery) {
    const { ledger } = this;
    let started = [];
    const order = [];
    job.orders.push(order);
    for (const step of job.plan.steps ?? []) {
      // For the repair, the operator deploys code that fits the steps of each job.
      const isDeployed =
        ledger.phase === 'repair' ? job.runs.some((run) => run.step === step) : version === 'new';
      if (step.added) ledger.tag('added-step', job);
      if (step.added && !isDeployed) continue;
      ledger.tag([step.type, step.parallel && 'parallel', step.undo && 'has-undo'], job);
      if (step.stallMs) await this.#stall(step);
      const running = this.#step(version, job, step, delivery).finally(() => order.push(step));
      started.push(step.caught ? running.catch(() => ledger.tag('caught', job)) : running);
      if (step.parallel) continue;
      await Promise.all(started);
      started = [];
    }
    await Promise.all(started);
  }

  async #stall(step: StepPlan) {
    if (this.#stalled.has(step) || this.ledger.phase !== 'faults') return;
    this.#stalled.add(step);
    this.ledger.note(`FAULT freeze (${step.stallMs} ms) before ${step.name}`);
    this.hit(clock.process, 'freeze', step.stallMs);
    await sleep(1);
  }

  async #record<T>(job: Job, step: StepPlan, result: Promise<T>) {
    try {
      const value = await result;
      job.stepResults.push({ step, at: clock.now, value });
      return value;
    } catch (error) {
      job.stepResults.push({ step, at: clock.now, error });
      throw error;
    }
  }

  /** Follows the guide's recipe for a 429 response. */
  async #throttle(delivery: JobDelivery) {
    const seconds = THROTTLE_SECONDS[this.ledger.pauses.length % 2];
    const pause = {
      group: delivery.group ?? undefined,
      calledAt: clock.now,
      until: clock.now + seconds * 1_000,
    };
    await delivery[pause.group ? 'pauseGroup' : 'pauseQueue']({ seconds }).then(
      () => this.ledger.pauses.push({ ...pause, at: clock.now }),
      () => undefined,
    );
    throw new DeferJobException(0);
  }

  async #step(version: string, job: Job, step: StepPlan, delivery: JobDelivery) {
    const { steps } = delivery;
    const { name, type, seconds, child } = step;
    if (type === 'run') {
      const undo =
        step.undo && ((receipt, context) => this.#refund({ job, step, delivery }, receipt, context));
      const added = step.added === 'declared' || (step.added && this.ledger.phase === 'repair');
      const call = { job, step, delivery, askedAt: clock.now };
      const options = { undo, added, sensitive: step.sensitive, ...step.retries };
      const receipt = await this.#record(
        job,
        step,
        steps.run(name, (context) => this.#charge(call, context), options),
      );
      if (added && receipt === undefined) return;
      if (receipt.secret !== this.ledger.secret(`value of ${name}`, job.plan))
        this.ledger.report(broken`wrong-replay: ${name} of ${job} returns a changed value.`);
      const charge = this.ledger.charges.get(receipt.paid);
      if (charge.finishedAt === Infinity) charge.finishedAt = clock.now;
      job.hasFinishedStep = true;
    } else if (type === 'child') {
      const Child = this.classes[version][child.class ?? 'plain'];
      const instance = new Child({ name: child.name, parent: job.id, pin: this.ledger.secretOf(child) });
      const result = await this.#record(
        job,
        step,
        steps.job(name, instance, this.ledger.optionsOf(child)),
      ).catch((error) => {
        this.#receive(delivery, error.cause?.message, 'from-child');
        throw error;
      });
      this.#receive(delivery, result, 'from-child');
      if (!this.ledger.named(child.name).some(({ results }) => results.some(({ value }) => value === result)))
        this.ledger.report(broken`wrong-result: ${job} got a result that its child never returned.`);
    } else {
      const wait = { step, at: clock.now, endedAt: Infinity };
      job.waits.push(wait);
      const length = seconds ?? 0.1;
      const signal = await (type === 'sleep'
        ? steps.sleep(
            name,
            step.isDate ? { until: new Date(Date.now() + length * 1_000) } : { seconds: length },
          )
        : steps.waitFor(name, { signals: step.signals ?? ['go'], timeoutSeconds: seconds }));
      Object.assign(wait, { endedAt: clock.now, signal: signal?.data, name: signal?.name });
    }
  }

  async #charge(call: Partial<Run>, { idempotencyKey, signal, cursor, checkpoint, attempt }) {
    const { job, step } = call;
    const { charges } = this.ledger;
    const calledAt = clock.now;
    if (step.checkpoint) {
      const position = idempotencyKey + this.ledger.secret('cursor', job.plan);
      const isResumed = job.runs.some((run) => run.idempotencyKey === idempotencyKey);
      if (
        (isResumed || cursor) &&
        cursor !== position &&
        job.results.length === 0 &&
        !(!cursor && job.runs.some(({ type }) => type === 'undo')) &&
        !this.ledger.had(job, /^(forget|flush)/)
      )
        this.ledger.report(
          broken`wrong-cursor: ${step.name} of ${job} does not continue from its checkpoint.`,
        );
      await checkpoint(position);
      this.ledger.tag('checkpoint', job);
    }
    const finished = await this.#run(
      { ...call, type: 'step', idempotencyKey, calledAt, attempt },
      step,
      signal,
      (run) => {
        if (!charges.has(idempotencyKey))
          charges.set(idempotencyKey, { run, finishedAt: Infinity, refundedAt: Infinity });
      },
    );
    return Object.assign(finished.does === 'bad-value' ? new Map() : {}, {
      paid: idempotencyKey,
      ...(finished.pieces && { run: this.ledger.runs.indexOf(finished) }),
      on: new Date(clock.now),
      secret: this.ledger.secret(`value of ${step.name}`, job.plan),
    });
  }

  async #refund({ job, step, delivery }: Partial<Run>, receipt, { signal, idempotencyKey, attempt }) {
    const charge = this.ledger.charges.get(receipt?.paid);
    const isTaken =
      this.ledger.charges.has(idempotencyKey) ||
      [...this.ledger.charges.values()].some((each) => each !== charge && each.undoKey === idempotencyKey);
    const isOwn =
      charge?.run.step === step && receipt.secret === this.ledger.secret(`value of ${step.name}`, job.plan);
    if (!isOwn || isTaken || (charge.undoKey ??= idempotencyKey) !== idempotencyKey)
      return this.ledger.report(
        broken`wrong-undo: The undo of ${step.name} of ${job} gets a wrong value or key.`,
      );
    this.ledger.tag('undo', job);
    const usesDelivery = step.undo.spends || step.undo.writes;
    const refund = () => (charge.refundedAt = Math.min(charge.refundedAt, clock.now));
    await this.#run(
      { job, type: 'undo', step, idempotencyKey: receipt.paid, attempt, ...(usesDelivery && { delivery }) },
      step.undo,
      signal,
      refund,
    );
  }

  /** Code that hangs ignores its signal. Code that crashes its process does so before its effect. */
  async #run(fields: Partial<Run>, code: Code, signal: AbortSignal, effect?: (run: Run) => unknown) {
    const { ledger } = this;
    const { job, type, step } = fields;
    const { process } = clock;
    if (!process.isAlive) await sleep(0);
    const calls = this.#calls.get(code) ?? 0;
    const next = code.killsAfterMs === undefined ? code.does?.[calls] : 'crash';
    const [planned = 'ok', ms = 1] = ledger.phase === 'faults' ? [next, code.ms] : [];
    const does = planned === 'bad-value' && type !== 'step' ? 'ok' : planned;
    const deliveredAt = job.deliveries.findLast((each) => each.process === process).at;
    const run = {
      ...fields,
      code,
      does,
      process,
      deliveredAt,
      at: clock.now,
      endedAt: Infinity,
      abortedAt: Infinity,
    };
    const title = `the ${type}${step ? ` ${step.name}` : ''} of ${job}`;
    const onAbort = () => Object.assign(run, { abortedAt: clock.now, abortReason: signal.reason?.name });
    if (signal.aborted) onAbort();
    signal.addEventListener('abort', onAbort);
    this.#calls.set(code, calls + 1);
    if (type !== 'middleware') for (const { runs } of [job, ledger]) runs.push(run);
    if (does !== 'ok') ledger.tag([does, `bad-${type}`], job);
    ledger.note(
      `starts ${title}${{ hang: ', which hangs', crash: ', which crashes the process' }[does] ?? ''}`,
    );
    ledger.onMoment(job, type === 'undo' ? type : 'start');
    if (does === 'crash' && code.killsAfterMs > 0) {
      await sleep(code.killsAfterMs);
      ledger.note(`is killed by ${job}`);
    }
    if (does === 'crash') this.hit(process, 'kill');
    try {
      const correct = code.spends && (await spend(ledger, run, fields.delivery));
      if (code.writes) await writePieces(ledger, run, fields.delivery);
      await (does === 'hang' ? sleep(HANG_MS) : sleep(ms, ms > 1_000 ? signal : undefined));
      if (correct) await correct();
      // The BullMQ classes count every error, as BullMQ does.
      if (process.hasLostPrograms && (fields.delivery || step) && !signal.aborted) {
        Object.assign(run, { abortedAt: clock.now, abortReason: 'stop signal' });
        ledger.tag('signalled', job);
        throw Object.assign(new Error(SIGNALLED), { signal: 'SIGTERM' });
      }
      run.outcome = does === 'hang' ? 'ok' : does;
      if (does === 'throttle') await this.#throttle(fields.delivery);
      run.quoted = this.#quote(job, fields.delivery);
      const error = plannedError(ledger, run);
      if (does === 'throw') throw Object.assign(new Error(error.message), { code: error.code });
      if (does === 'fail') throw new FailJobException(error.message);
      if (does === 'defer') throw new DeferJobException(1);
      effect?.(run);
      return run;
    } finally {
      signal.removeEventListener('abort', onAbort);
      run.endedAt = clock.now;
      if (run.abortReason === 'JobTimeoutException') ledger.tag('timeout', job);
      ledger.note(
        `ends ${title}: ${run.outcome ?? 'aborted'}${run.abortReason ? ` after a ${run.abortReason}` : ''}`,
      );
      ledger.onMoment(job, 'end');
    }
  }
}
