import { expect, test } from 'vitest';
import { DeferJobException, encodeBody } from '../../lib/contract/index.js';
import { ClearableQueue } from '../../lib/api/index.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { waitFor } from '../support/eventually.js';
import { newJob } from '../support/backends/jobs.js';
import { PatientJob, StateFixture, type Step } from '../support/worker/state-fixture.js';

interface Transition {
  readonly cause: string;
  readonly step: Step;
  /** The log events and the event classes that report the step. */
  readonly lines?: string[];
  readonly events?: string[];
  /** The walk also takes other steps that are reported. */
  readonly reportsMore?: boolean;
  readonly walk: (states: StateFixture) => Promise<unknown>;
}

/** Has a worker handle one delivery. */
async function work(states: StateFixture, options: Partial<WorkerOptions> = {}): Promise<void> {
  await states.fixture.worker(options, StateFixture.eventClasses).processNext(1);
}

async function throwing(
  states: StateFixture,
  error: Error,
  options: Partial<WorkerOptions> = {},
): Promise<void> {
  states.fixture.handler = () => {
    throw error;
  };
  await states.fixture.push('a');
  await work(states, options);
}

async function failed(states: StateFixture): Promise<string> {
  await throwing(states, new Error('again'));
  const { jobs } = await states.admin.failed.list({ queue: 'default' });
  return jobs[0]?.id ?? '';
}

/** A job that another version of its class pushed. */
async function pushOther(states: StateFixture): Promise<void> {
  const job = newJob({ queue: 'default' });
  const body = { id: job.id, pushedAt: '2026-01-01T00:00:00.000Z', class: 'LabelledJob', args: {} };
  await states.fixture.backend.store([
    { ...job, body: encodeBody({ ...body, maxAttempts: null, metadata: {}, chain: [] }) },
  ]);
}

const TRANSITIONS: readonly Transition[] = [
  {
    cause: 'a push',
    step: { operation: 'store', from: 'none', to: 'ready' },
    walk: (states) => states.fixture.push('a'),
  },
  {
    cause: 'a push with a delay',
    step: { operation: 'store', from: 'none', to: 'delayed' },
    walk: (states) => states.fixture.push('a', { delaySeconds: 60 }),
  },
  {
    cause: 'the end of a delay',
    step: { operation: null, from: 'delayed', to: 'ready' },
    walk: async (states) => {
      await states.fixture.push('a', { delaySeconds: 60 });
      await states.pass(61);
    },
  },
  {
    cause: 'promote()',
    step: { operation: 'promoteJob', from: 'delayed', to: 'ready' },
    walk: async (states) => {
      const id = await states.fixture.push('a', { delaySeconds: 60 });
      await states.admin.browse.promote('default', String(id));
    },
  },
  {
    cause: 'a fetch',
    step: { operation: 'reserve', from: 'ready', to: 'reserved' },
    lines: ['job.started'],
    events: ['JobStarted'],
    reportsMore: true,
    walk: async (states) => {
      await states.fixture.push('a');
      await work(states);
    },
  },
  {
    cause: 'extend()',
    step: { operation: 'extend', from: 'reserved', to: 'reserved' },
    reportsMore: true,
    walk: async (states) => {
      states.fixture.handler = (delivery) => delivery.extend({ seconds: 300 });
      await states.fixture.push('a');
      await work(states);
    },
  },
  {
    cause: 'a handler that returns',
    step: { operation: 'ack', from: 'reserved', to: 'none' },
    lines: ['job.succeeded'],
    events: ['JobSucceeded'],
    walk: async (states) => {
      await states.fixture.push('a');
      await work(states);
    },
  },
  {
    cause: 'a retry without a backoff',
    step: { operation: 'release', from: 'reserved', to: 'ready' },
    lines: ['job.threw', 'job.released'],
    events: ['JobReleased'],
    walk: (states) => throwing(states, new Error('again'), { maxAttempts: 2 }),
  },
  {
    cause: 'a retry with a backoff',
    step: { operation: 'release', from: 'reserved', to: 'delayed' },
    lines: ['job.threw', 'job.released'],
    events: ['JobReleased'],
    walk: async (states) => {
      states.fixture.handler = () => {
        throw new Error('again');
      };
      await states.fixture.queue.push(new PatientJob('a'));
      await work(states, { maxAttempts: 2 });
    },
  },
  {
    cause: 'DeferJobException',
    step: { operation: 'defer', from: 'reserved', to: 'delayed' },
    lines: ['job.deferred'],
    events: ['JobDeferred'],
    walk: (states) => throwing(states, new DeferJobException(60, 'not yet')),
  },
  {
    cause: 'a job that cannot be rebuilt yet',
    step: { operation: 'release', from: 'reserved', to: 'delayed' },
    lines: ['job.not-rebuilt', 'job.deferred'],
    events: ['JobDeferred'],
    walk: async (states) => {
      await pushOther(states);
      await work(states);
    },
  },
  {
    cause: 'a forced stop',
    step: { operation: 'release', from: 'reserved', to: 'ready' },
    lines: ['job.given-back'],
    events: ['JobDeferred'],
    walk: async (states) => {
      states.fixture.handler = ({ signal }) =>
        new Promise((_, reject) => signal.addEventListener('abort', reject));
      await states.fixture.push('a');
      const worker = states.fixture.worker({}, StateFixture.eventClasses);
      const running = worker.run();
      await waitFor('the handler', () => states.fixture.begun.length > 0);
      await worker.forceStop();
      await running;
    },
  },
  {
    cause: 'an expired lease',
    step: { operation: null, from: 'reserved', to: 'ready' },
    lines: ['job.reclaimed'],
    reportsMore: true,
    walk: async (states) => {
      await states.fixture.push('a');
      await states.fixture.connection.reserve(['default'], 1);
      await states.pass(91);
      await work(states);
    },
  },
  {
    cause: 'a throw in the last attempt',
    step: { operation: 'fail', from: 'reserved', to: 'failed' },
    lines: ['job.failed'],
    events: ['JobFailedPermanently'],
    walk: failed,
  },
  {
    cause: 'a malformed job',
    step: { operation: 'fail', from: 'reserved', to: 'failed' },
    lines: ['job.malformed'],
    events: ['JobMalformed'],
    walk: async (states) => {
      await states.storeRaw({ ...newJob({ queue: 'default' }), body: '{' });
      await work(states);
    },
  },
  {
    cause: 'retry()',
    step: { operation: 'retryFailed', from: 'failed', to: 'ready' },
    reportsMore: true,
    walk: async (states) => states.admin.failed.retry(await failed(states)),
  },
  {
    cause: 'retryAll()',
    step: { operation: 'retryAllFailed', from: 'failed', to: 'ready' },
    reportsMore: true,
    walk: async (states) => {
      await failed(states);
      await states.admin.failed.retryAll();
    },
  },
  {
    cause: 'forget()',
    step: { operation: 'forgetFailed', from: 'failed', to: 'none' },
    reportsMore: true,
    walk: async (states) => states.admin.failed.forget(await failed(states)),
  },
  {
    cause: 'flush()',
    step: { operation: 'flushFailed', from: 'failed', to: 'none' },
    reportsMore: true,
    walk: async (states) => {
      await failed(states);
      await states.admin.failed.flush();
    },
  },
  {
    cause: 'clear()',
    step: { operation: 'clear', from: 'ready', to: 'none' },
    walk: async (states) => {
      await states.fixture.push('a');
      await new ClearableQueue(states.fixture.queue).clear('default');
    },
  },
  {
    cause: 'remove()',
    step: { operation: 'removeJob', from: 'ready', to: 'none' },
    walk: async (states) => states.admin.browse.remove('default', String(await states.fixture.push('a'))),
  },
  {
    cause: 'clear()',
    step: { operation: 'clear', from: 'delayed', to: 'none' },
    walk: async (states) => {
      await states.fixture.push('a', { delaySeconds: 60 });
      await new ClearableQueue(states.fixture.queue).clear('default');
    },
  },
  {
    cause: 'remove()',
    step: { operation: 'removeJob', from: 'delayed', to: 'none' },
    walk: async (states) => {
      const id = await states.fixture.push('a', { delaySeconds: 60 });
      await states.admin.browse.remove('default', String(id));
    },
  },
];

test.each(TRANSITIONS)('$cause moves a job from $step.from to $step.to', async (transition) => {
  const { walk, step, lines = [], events = [], reportsMore = false } = transition;
  const states = await StateFixture.open();
  await walk(states);
  expect(states.steps).toContainEqual(step);
  const logged = states.fixture.lines.map(({ event }) => event).filter((event) => event.startsWith('job.'));
  expect(logged).toEqual(expect.arrayContaining(lines));
  expect(states.fixture.eventNames).toEqual(expect.arrayContaining(events));
  if (reportsMore) return;
  expect(logged.filter((event) => event !== 'job.started').sort()).toEqual(lines.toSorted());
  expect(states.fixture.eventNames.filter((event) => event !== 'JobStarted').sort()).toEqual(
    events.toSorted(),
  );
});
