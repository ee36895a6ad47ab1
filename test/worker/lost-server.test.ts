// @module-tag no-server
import { expect, test } from 'vitest';
import {
  ConnectionFailed,
  QueueConfigurationException,
  SchemaOutdatedException,
  ServerRefused,
} from '../../lib/contract/index.js';
import { eventually } from '../support/eventually.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const down = new ConnectionFailed('refused by 10.0.0.1');

test('a server that is lost while the worker polls is waited for, and the worker goes on', async () => {
  const fixture = new WorkerFixture();
  const worker = fixture.worker({ maxJobs: 2 });
  await fixture.push('before');
  const run = worker.run();
  await eventually('the first job', () => fixture.begun.length === 1);
  fixture.backend.serverDown = down;
  await fixture.push('wakes the look');
  const tries = fixture.backend.reserveLimits.length;
  await eventually('some tries', () => fixture.backend.reserveLimits.length >= tries + 2);
  expect(worker.status.reached).toBe(false);
  fixture.backend.serverDown = null;
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['before', 'wakes the look']);
});

test('an outage is one error line, and its end another line', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.serverDown = down;
  await fixture.push('a');
  const run = fixture.worker({ maxJobs: 1 }).run();
  await eventually('some tries', () => fixture.backend.reserveLimits.length >= 3);
  fixture.backend.serverDown = null;
  await run;
  expect(fixture.logged('worker.connection-lost')).toMatchObject([
    { level: 'error', error: expect.stringContaining('ConnectionFailed') },
  ]);
  expect(fixture.logged('worker.connection-restored')).toMatchObject([
    { level: 'log', failures: expect.any(Number) },
  ]);
});

test('a server that rejects to hand out work is one that is lost', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.serverDown = new ServerRefused('loading');
  const result = await fixture.worker({ maxConnectionFailures: 2 }).run();
  expect(result).toMatchObject({ exitCode: 69 });
});

test('a stop ends the pause between two tries at once', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.serverDown = down;
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the outage', () => fixture.logged('worker.connection-lost').length === 1);
  worker.stop();
  expect(await msUntil(run)).toBeLessThan(10);
  expect(await run).toMatchObject({ exitCode: 0 });
});

test('maxConnectionFailures bounds the tries in a row, at start too, and ends with 69', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.nextConnects.push(down, down, down);
  const result = await fixture.worker({ maxConnectionFailures: 2 }).run();
  expect(result).toMatchObject({ exitCode: 69, error: down });
  expect(fixture.backend.connects).toBe(2);
  expect(fixture.backend.reserveLimits).toEqual([]);
});

test('a worker that gives up on its server lets its running jobs end', async () => {
  const fixture = new WorkerFixture();
  let end = (): void => undefined;
  fixture.handler = () => new Promise<void>((resolve) => (end = resolve));
  await fixture.push('a');
  const worker = fixture.worker({ concurrency: 2, maxConnectionFailures: 1 });
  const run = worker.run();
  await eventually('a to run', () => fixture.begun.length === 1);
  fixture.backend.serverDown = down;
  await fixture.push('wakes the look');
  await eventually('the worker to give up', () => worker.stopping);
  end();
  expect(await run).toMatchObject({ exitCode: 69 });
  expect(fixture.backend.applied).toEqual(['ack']);
});

test('failures that do not follow one another are not added up', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.nextConnects.push(down);
  await fixture.push('a');
  const worker = fixture.worker({ maxConnectionFailures: 2, maxJobs: 2 });
  fixture.handler = async () => {
    fixture.backend.serverDown = down;
    setTimeout(() => (fixture.backend.serverDown = null), 5);
    if (fixture.begun.length === 1) await fixture.push('b');
  };
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['a', 'b']);
  expect(fixture.logged('worker.connection-lost')).toHaveLength(2);
});

test('an older schema ends with 64, and what is not a server error with 70', async () => {
  for (const [error, exitCode] of [
    [new SchemaOutdatedException('run the migrations'), 64],
    [new QueueConfigurationException('there is no MikroORM'), 64],
    [new TypeError('a defect'), 70],
  ] as const) {
    const fixture = new WorkerFixture();
    fixture.backend.nextConnects.push(error);
    expect(await fixture.worker().run()).toMatchObject({ exitCode, error });
    const looking = new WorkerFixture();
    looking.backend.serverDown = error;
    expect(await looking.worker().run()).toMatchObject({ exitCode, error });
  }
});

test('once does not wait for a lost server longer than for work', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.serverDown = down;
  const result = await fixture.worker({ once: true, pollTimeoutSeconds: 0.05 }).run();
  expect(result).toMatchObject({ exitCode: 69, error: down });
});

test('an error of the backend propagates out of processNext', async () => {
  const fixture = new WorkerFixture();
  fixture.backend.serverDown = down;
  await expect(fixture.worker().processNext(1)).rejects.toBe(down);
});
