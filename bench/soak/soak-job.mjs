import { Scope } from '@nestjs/common';
import { DeferJobException, FailJobException, Handle, Job, JobDelivery } from '../../dist/lib/index.js';

/** Collects the numbers of completed jobs until the worker reports them. */
export class DoneJobs {
  #numbers = [];
  /** Jobs that failed once and will succeed when they are retried. */
  #failedOnce = new Set();

  done(n) {
    this.#numbers.push(n);
  }

  /** True the first time. */
  failsNow(n) {
    if (this.#failedOnce.delete(n)) return false;
    this.#failedOnce.add(n);
    return true;
  }

  /** The numbers since the last call. */
  take() {
    const numbers = this.#numbers;
    this.#numbers = [];
    return numbers;
  }
}

/** A request-scoped provider, created for each delivery. */
export class Visit {
  constructor(done) {
    this.done = done;
  }
}

export const visitProvider = {
  provide: Visit,
  scope: Scope.REQUEST,
  inject: [DoneJobs],
  useFactory: (done) => new Visit(done),
};

/** A job that succeeds at once, or after one release, deferral or permanent failure. An `uncounted` one reports nothing. */
export class SoakJob {
  constructor(n, behaviour, note, at) {
    this.n = n;
    this.behaviour = behaviour;
    this.note = note;
    this.at = at;
  }

  handle(visit, delivery) {
    if (this.behaviour === 'retry' && delivery.attempts === 1) throw new Error('not yet');
    if (this.behaviour === 'defer' && delivery.deferrals === 0) throw new DeferJobException(1);
    if (this.behaviour === 'fail' && visit.done.failsNow(this.n)) throw new FailJobException('given up on');
    if (this.behaviour !== 'uncounted') visit.done.done(this.n);
  }
}
Handle()(SoakJob.prototype, 'handle', Object.getOwnPropertyDescriptor(SoakJob.prototype, 'handle'));
Job({ name: 'soak.job', queue: 'soak', maxAttempts: 3, backoff: 1, inject: [Visit, JobDelivery] })(SoakJob);

/** It never waits between its steps, because a job that has waited leaves a marker for a day. */
export class StepsJob {
  constructor(n) {
    this.n = n;
  }

  async handle(visit, { steps }) {
    const n = await steps.run('first', () => this.n, { undo: () => undefined });
    await steps.run('second', () => visit.done.done(n));
  }
}
Handle()(StepsJob.prototype, 'handle', Object.getOwnPropertyDescriptor(StepsJob.prototype, 'handle'));
Job({ name: 'soak.steps', steps: true, inject: [Visit, JobDelivery] })(StepsJob);

const NOTE = 'x'.repeat(120);

export function jobOf(n, behaviour = 'none') {
  return new SoakJob(n, behaviour, NOTE, '2026-01-01T00:00:00Z');
}
