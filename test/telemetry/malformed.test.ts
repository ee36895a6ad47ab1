// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { memory } from '../../lib/index.js';
import { testBackendContext } from '../../lib/testing/conformance/harness.js';
import { newJob } from '../support/backends/jobs.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';
import { TelemetryFixture } from './support/telemetry-fixture.js';

const METRIC = 'kinetis_queue.items.malformed';

test.each([
  ['failed-store', {}],
  ['removed', false],
])('an item that is no job is counted, by what became of it: %s', async (disposition, failedJobs) => {
  const telemetry = new TelemetryFixture();
  const backend = await memory({ failedJobs })(testBackendContext());
  onTestFinished(() => backend.close());
  const fixture = new WorkerFixture(backend);
  fixture.telemetry = telemetry.telemetry();
  await backend.store([{ ...newJob({ queue: 'default' }), body: 'no job' }]);
  await fixture.worker({ maxJobs: 1 }).run();
  expect(await telemetry.measured(METRIC)).toEqual([
    {
      attributes: expect.objectContaining({
        'messaging.destination.name': 'default',
        'kinetis_queue.connection': 'default',
        'kinetis_queue.disposition': disposition,
      }),
      value: 1,
    },
  ]);
  expect(telemetry.spans).toEqual([]);
});

test('a worker goes on with a telemetry that cannot count it', async () => {
  const backend = await memory()(testBackendContext());
  const fixture = new WorkerFixture(backend);
  fixture.telemetry = {
    malformed() {
      throw new Error('an observer broke');
    },
  };
  await backend.store([{ ...newJob({ queue: 'default' }), body: 'no job' }]);
  await fixture.push('a');
  expect(await fixture.worker({ maxJobs: 2 }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a']);
});
