// @module-tag no-server
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { defineJob } from '../../../lib/jobs/index.js';
import { ChildPool, QueueWorker } from '../../../lib/worker/index.js';
import { waitFor } from '../../support/eventually.js';
import { DEFAULTS, WorkerFixture } from '../../support/worker/worker-fixture.js';

class Render extends defineJob('render', { isolated: true }) {}

test('a job without a lease is requeued quietly while its child boots', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-'));
  const entry = join(folder, 'never-ready.mjs');
  writeFileSync(entry, "process.on('message', () => {});");
  const children = new ChildPool({ entry: () => entry, args: [], maxProcesses: 1, idleSeconds: 60 });
  const fixture = new WorkerFixture(undefined, [Render]);
  const { backend, connection, registry, logger } = fixture;
  const reserve = backend.reserve.bind(backend);
  backend.reserve = async (...args) =>
    (await reserve(...args)).map((item) => ({ ...item, leaseSeconds: null }));
  const worker = new QueueWorker(
    { connection, registry, logger, children, scopes: fixture.scopes(), listeners: [], telemetry: null },
    DEFAULTS,
  );
  await fixture.queue.push(new Render({}));
  const running = worker.run();
  onTestFinished(async () => {
    worker.stop();
    await running;
    await children.close();
    rmSync(folder, { recursive: true });
  });

  expect(await waitFor('a requeue', () => fixture.logged('job.given-back')[0])).toMatchObject({
    level: 'debug',
  });
});
