// @module-tag no-server
// @module-tag release
import { setTimeout } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { sql } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { waitFor } from '../../support/eventually.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import type { WorkerProcess } from '../../support/processes/worker-process.js';

const LEASE_SECONDS = 5;

it(
  'eight processes that are killed and restarted for 60 seconds fire a 1-second schedule 60 times',
  { timeout: 300_000 },
  async () => {
    const fixture = new ProcessFixture();
    onTestFinished(() => fixture.close());
    await fixture.open(LEASE_SECONDS);
    const start = () => fixture.startWorker('schedule-worker', { leaseSeconds: LEASE_SECONDS });
    const workers = Array.from({ length: 8 }, start);
    await waitFor(
      'all workers',
      () => workers.every((worker) => worker.hasLogged('worker.started')),
      120_000,
    );
    await fixture.seen('started');

    const since = Date.now();
    for (let kills = 0; Date.now() < since + 60_000; kills += 1) {
      const runs = await fixture.seen('started', fixture.lines('started').length + 1);
      const latest = workers.findIndex(({ pid }) => pid === runs.at(-1)?.pid);
      // Every other kill hits a running job. The rest hit the moment of a due time.
      const index = kills % 2 === 0 && latest >= 0 ? latest : kills % 8;
      if (index !== latest)
        await setTimeout(1_000 - ((Date.now() - Number(runs[0]?.['at'])) % 1_000) + (kills % 10));
      await (workers[index] as WorkerProcess).kill();
      workers[index] = start();
      await setTimeout(1_000);
    }

    const backend = await sql({ connection: fixture.connection })(testBackendContext());
    onTestFinished(() => backend.close());
    const { queue } = new FeatureFixture({ jobs: backend, state: backend });
    const runsInMinute = () =>
      fixture.lines('started').filter(({ at }) => Number(at) > since && Number(at) <= since + 60_000);
    await waitFor('60 due times', () => new Set(runsInMinute().map(({ at }) => at)).size === 60);
    for (const { id = '' } of runsInMinute()) await queue.job(id).result({ timeoutSeconds: 45 });
    // A duplicate or a redelivery can arrive for as long as a lease lasts.
    await setTimeout(2_000 * LEASE_SECONDS);

    expect(new Set(runsInMinute().map(({ id }) => id)).size).toBe(60);
    expect(runsInMinute().length).toBeGreaterThan(60);
    for (const { id = '', time } of runsInMinute())
      expect(time).toBeLessThanOrEqual(Number((await queue.job(id).status())?.finishedAt));
    const history = fixture.history();
    for (const [index, { event, id }] of history.entries()) {
      if (event !== 'JobSucceeded') continue;
      expect(history.slice(index).filter((line) => line.event === 'started' && line.id === id)).toEqual([]);
    }
  },
);
