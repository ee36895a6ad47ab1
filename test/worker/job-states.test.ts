// @module-tag no-server
import { once } from 'node:events';
import { expect, test } from 'vitest';
import { DeferJobException } from '../../lib/contract/index.js';
import type { QueueWorker } from '../../lib/worker/index.js';
import { newJob } from '../support/backends/jobs.js';
import { useVirtualTime } from '../support/time.js';
import { EVERY_EVENT, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

interface Transition {
  readonly cause: string;
  readonly prepare: (fixture: WorkerFixture, worker: QueueWorker) => Promise<unknown>;
  /** The counts of the queue afterwards, where they are not 0. */
  readonly counts: object;
  /** The log events and the event class that report the end of the delivery. */
  readonly lines: readonly string[];
  readonly event: string;
}

function throwing(thrown: Error, options: object = {}): Transition['prepare'] {
  return (fixture) => {
    fixture.handler = () => Promise.reject(thrown);
    return fixture.push('a', options);
  };
}

const TRANSITIONS: readonly Transition[] = [
  {
    cause: 'a handler that returns',
    prepare: (fixture) => fixture.push('a'),
    counts: {},
    lines: ['job.succeeded'],
    event: 'JobSucceeded',
  },
  {
    cause: 'a retry without a backoff',
    prepare: throwing(new Error('again'), { maxAttempts: 2 }),
    counts: { ready: 1 },
    lines: ['job.threw', 'job.released'],
    event: 'JobReleased',
  },
  {
    cause: 'a retry with a backoff',
    prepare: throwing(new Error('again'), { maxAttempts: 2, backoff: 60 }),
    counts: { delayed: 1 },
    lines: ['job.threw', 'job.released'],
    event: 'JobReleased',
  },
  {
    cause: 'a throw in the last attempt',
    prepare: throwing(new Error('again')),
    counts: { failed: 1 },
    lines: ['job.failed'],
    event: 'JobFailedPermanently',
  },
  {
    cause: 'DeferJobException',
    prepare: throwing(new DeferJobException(60)),
    counts: { delayed: 1 },
    lines: ['job.deferred'],
    event: 'JobDeferred',
  },
  {
    cause: 'a job that cannot be rebuilt yet',
    prepare: ({ backend }) => backend.store([newJob({ queue: 'default' })]),
    counts: { delayed: 1 },
    lines: ['job.not-rebuilt', 'job.deferred'],
    event: 'JobDeferred',
  },
  {
    cause: 'a malformed job',
    prepare: ({ backend }) => backend.store([{ ...newJob({ queue: 'default' }), body: '{' }]),
    counts: { failed: 1 },
    lines: ['job.malformed'],
    event: 'JobMalformed',
  },
  {
    cause: 'a forced stop',
    prepare(fixture, worker) {
      fixture.handler = async ({ signal }) => {
        setTimeout(() => void worker.forceStop());
        await once(signal, 'abort');
        signal.throwIfAborted();
      };
      return fixture.push('a');
    },
    counts: { ready: 1 },
    lines: ['job.given-back'],
    event: 'JobDeferred',
  },
];

test.each(TRANSITIONS)(
  '$cause leaves $counts, and is reported once',
  async ({ prepare, counts, lines, event }) => {
    const fixture = new WorkerFixture();
    const worker = fixture.worker({ once: true }, EVERY_EVENT);
    await prepare(fixture, worker);
    await worker.run();
    expect(await fixture.queue.counts()).toMatchObject({
      ready: 0,
      delayed: 0,
      reserved: 0,
      failed: 0,
      ...counts,
    });
    const logged = fixture.lines.map((line) => line.event);
    expect(logged.filter((name) => name.startsWith('job.') && name !== 'job.started')).toEqual(lines);
    expect(fixture.eventNames.filter((name) => name !== 'JobStarted')).toEqual([event]);
  },
);
