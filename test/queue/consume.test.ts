// @module-tag no-server
import { expect, test } from 'vitest';
import { ConnectionFailed, MalformedJobSettledException, QueuedJob } from '../../lib/contract/index.js';
import { QueueConnection, type ReserveResult } from '../../lib/queue/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { SendingBackend } from '../support/backends/sending-backend.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

async function consuming(jobs: number) {
  const backend = new SendingBackend();
  const fixture = new WorkerFixture(backend);
  for (let index = 0; index < jobs; index += 1) await fixture.push(`${index}`);
  const results: ReserveResult[] = [];
  const times: number[] = [];
  const ends: Error[] = [];
  const connection: QueueConnection = fixture.connection;
  const consumption = await connection.consume('default', {
    prefetch: 10,
    take: (result, arrivedAt) => {
      results.push(result);
      times.push(arrivedAt);
    },
    ended: (error) => ends.push(error),
  });
  return { backend, fixture, results, times, ends, consumption };
}

const labels = (results: readonly ReserveResult[]) =>
  results.map((result) => (result instanceof QueuedJob ? result.args['label'] : result.constructor.name));

test('results come in the order in which the server sent, also behind one that takes long to settle', async () => {
  const { backend, fixture, results, times, consumption } = await consuming(1);
  await eventually('the first job', () => results.length === 1);
  const settled = deferred();
  backend.nextSettlements.push(settled.promise);
  await backend.send(ScriptedBackend.malformedItem());
  await fixture.push('behind');
  await eventually('the job behind to be sent', () => backend.sent === 3);
  const sentBy = performance.now();
  expect(labels(results)).toEqual(['0']);
  await eventually('some time to pass', () => performance.now() > sentBy + 5);
  settled.resolve();
  await eventually('the rest', () => results.length === 3);
  expect(labels(results)).toEqual(['0', MalformedJobSettledException.name, 'behind']);
  // When it came, not when it was handed on.
  expect(times[2]).toBeLessThanOrEqual(sentBy);
  await consumption.stop();
});

test('a stop resolves when all that arrived was handed on, and no end is reported after it', async () => {
  const { backend, results, ends, consumption } = await consuming(0);
  const settled = deferred();
  backend.nextSettlements.push(settled.promise);
  await backend.send(ScriptedBackend.malformedItem());
  let stopped = false;
  const stopping = consumption.stop().then(() => (stopped = true));
  await new Promise((resolve) => setImmediate(resolve));
  expect([stopped, results]).toEqual([false, []]);
  settled.resolve();
  await stopping;
  expect(labels(results)).toEqual([MalformedJobSettledException.name]);
  backend.consumer.options.onLost(new ConnectionFailed('closed after the stop'));
  expect(ends).toEqual([]);
});

test('the end is reported once, whatever ends it again', async () => {
  const { backend, ends } = await consuming(0);
  const lost = new ConnectionFailed('reset');
  backend.consumer.options.onLost(lost);
  backend.consumer.options.onLost(new ConnectionFailed('again'));
  expect(ends).toEqual([lost]);
});

test('an internal error of a settlement ends it, and what arrived behind is handed on', async () => {
  const { backend, fixture, results, ends, consumption } = await consuming(0);
  const defect = new TypeError('a defect of the backend');
  backend.nextSettlements.push(defect);
  await backend.send(ScriptedBackend.malformedItem());
  await fixture.push('behind');
  await eventually('the job behind', () => results.length === 1);
  expect(ends).toEqual([defect]);
  expect(labels(results)).toEqual(['behind']);
  await consumption.stop();
});

test('an error of the opening is its own, and nothing is reported alongside it', async () => {
  const fixture = new WorkerFixture(new SendingBackend());
  const refused = new ConnectionFailed('refused');
  (fixture.backend as SendingBackend).nextConsumes.push(refused);
  const ends: Error[] = [];
  const options = { prefetch: 1, take: () => undefined, ended: (error: Error) => ends.push(error) };
  await expect(fixture.connection.consume('default', options)).rejects.toBe(refused);
  expect(ends).toEqual([]);
});
