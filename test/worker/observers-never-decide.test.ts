// @module-tag no-server
import { describe, expect, test } from 'vitest';
import {
  JobFailedPermanently,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobStarted,
  JobSucceeded,
} from '../../lib/events/index.js';
import { JobRegistry } from '../../lib/jobs/index.js';
import type { ScriptedAnswer } from '../support/backends/scripted-backend.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const EVENTS = [
  JobStarted,
  JobSucceeded,
  JobReleased,
  JobFailedPermanently,
  JobSettlementLost,
  JobSettlementUnknown,
];

interface Outcome {
  readonly outcome: string;
  readonly throws: boolean;
  readonly maxAttempts: number;
  readonly answer: ScriptedAnswer;
  readonly settlement: string;
  readonly event: string;
}

const OUTCOMES: readonly Outcome[] = [
  made('success', false, 0, 'applied', 'ack', 'JobSucceeded'),
  made('release', true, 2, 'applied', 'release', 'JobReleased'),
  made('fail', true, 0, 'applied', 'fail', 'JobFailedPermanently'),
  made('stale ack', false, 0, 'stale', 'ack', 'JobSettlementLost'),
  made('stale release', true, 2, 'stale', 'release', 'JobSettlementLost'),
  made('stale fail', true, 0, 'stale', 'fail', 'JobSettlementLost'),
  made('unknown ack', false, 0, 'unknown', 'ack', 'JobSettlementUnknown'),
  made('unknown fail', true, 0, 'unknown', 'fail', 'JobSettlementUnknown'),
];

const broken = (): never => {
  throw new Error('an observer broke');
};

/** Each breaks one observer of the fixture. */
const OBSERVERS: Readonly<Record<string, (fixture: WorkerFixture) => void>> = {
  'a listener that throws': (fixture) => void (fixture.listener = broken),
  'a listener that rejects': (fixture) => void (fixture.listener = () => Promise.reject(new Error('late'))),
  'a logger that throws': (fixture) =>
    void (fixture.logger = { log: broken, warn: broken, error: broken, debug: broken }),
  'a logger that rejects': (fixture) => {
    const rejecting = (): unknown => Promise.reject(new Error('late'));
    fixture.logger = { log: rejecting, warn: rejecting, error: rejecting };
  },
  'a telemetry that cannot start': (fixture) => void (fixture.telemetry = { startJob: broken }),
  'a span that cannot run': (fixture) =>
    void (fixture.telemetry = { startJob: () => ({ run: broken, end: () => undefined }) }),
  'a span that throws after it ran': (fixture) =>
    void (fixture.telemetry = {
      startJob: () => ({
        run: (work) => {
          work();
          return broken();
        },
        end: () => undefined,
      }),
    }),
  'a span that cannot end': (fixture) =>
    void (fixture.telemetry = { startJob: () => ({ run: (work) => work(), end: broken }) }),
  'a span whose end rejects': (fixture) =>
    void (fixture.telemetry = {
      startJob: () => ({ run: (work) => work(), end: () => Promise.reject(new Error('late')) as never }),
    }),
  'a telemetry that starts no span': (fixture) =>
    void (fixture.telemetry = { startJob: () => undefined as never }),
  'a redaction that throws': (fixture) => breakRedaction(fixture.registry),
  'a disposal that throws': (fixture) => void (fixture.hooks.dispose = broken),
  'a disposal that rejects': (fixture) =>
    void (fixture.hooks.dispose = () => Promise.reject(new Error('late'))),
  'all of them at once': (fixture) => {
    fixture.listener = broken;
    fixture.logger = { log: broken, warn: broken, error: broken };
    fixture.telemetry = { startJob: () => ({ run: broken, end: broken }) };
    fixture.hooks.dispose = broken;
    breakRedaction(fixture.registry);
  },
};

describe.each(OUTCOMES)('$outcome', ({ throws, maxAttempts, answer, settlement, event }) => {
  test.each(Object.keys(OBSERVERS))('stands with %s, settled once, and the worker goes on', async (name) => {
    const fixture = new WorkerFixture();
    OBSERVERS[name]?.(fixture);
    fixture.handler = (_delivery, { label }) => {
      if (label === 'first' && throws) throw new Error('no');
    };
    await fixture.push('first', { maxAttempts });
    fixture.backend.nextSettlements.push(answer);
    const worker = fixture.worker({ maxJobs: 2 }, EVENTS);
    expect(await worker.processNext(1)).toBe(true);
    expect(fixture.backend.settlements).toMatchObject([{ operation: settlement, answer }]);
    expect(fixture.begun).toEqual(['first']);
    expect(fixture.eventNames).toEqual(['JobStarted', event]);
    expect(fixture.disposed).toBe(1);

    await fixture.push('second', { priority: 1 });
    expect(await worker.processNext(1)).toBe(true);
    expect(fixture.begun).toEqual(['first', 'second']);
    expect(fixture.backend.settlements).toHaveLength(2);
  });
});

test('a failing observer is reported by the logger, and named', async () => {
  const fixture = new WorkerFixture();
  fixture.listener = broken;
  fixture.telemetry = { startJob: () => ({ run: (work) => work(), end: broken }) };
  await fixture.push('a');
  await fixture.worker({}, [JobSucceeded]).processNext(1);
  expect(fixture.logged('worker.observer-failed')).toMatchObject([
    { level: 'warn', observer: expect.stringContaining('telemetry'), job: 'LabelledJob' },
    { level: 'warn', observer: 'Audit.on', error: 'Error: an observer broke' },
  ]);
});

test('a failing redaction shows every argument as redacted, without a report of its own', async () => {
  const fixture = new WorkerFixture();
  breakRedaction(fixture.registry);
  fixture.handler = broken;
  await fixture.push('a');
  await fixture.worker({}, [JobFailedPermanently]).processNext(1);
  const args = { label: '[redacted]', secret: '[redacted]' };
  expect(fixture.logged('job.failed')).toMatchObject([{ args }]);
  expect(fixture.events).toMatchObject([{ args }]);
  expect(fixture.logged('worker.observer-failed')).toEqual([]);
});

/** Rebuilding a job reads its argument plans too, so that only the second look, that of the redaction, throws. */
function breakRedaction(registry: JobRegistry): void {
  const find = registry.find.bind(registry);
  registry.find = (name) => {
    const definition = find(name);
    if (definition === null) return null;
    return Object.create(definition, {
      args: {
        get() {
          return definition.args.map((plan) => Object.create(plan, { sensitive: { get: broken } }));
        },
      },
    });
  };
}

function made(
  outcome: string,
  throws: boolean,
  maxAttempts: number,
  answer: ScriptedAnswer,
  settlement: string,
  event: string,
): Outcome {
  return { outcome, throws, maxAttempts, answer, settlement, event };
}
