// What operators set and read: limit overrides, logs and monitoring.
import { expect } from 'vitest';
import { PAYLOAD } from '../app/payload.js';
import { type Deploy, once } from './deploy.js';

/** The override lifts the configured concurrency of the queue, and adds a rate. */
export async function storedOverrides(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const queue = 'throttled';
  const override = { concurrency: null, rate: { max: 1, perSeconds: 3_600 } };
  await deploy.reach('stopped');
  await writer.call('admin', 'setLimits', queue, override);
  for (let n = 0; n < 2; n += 1) await writer.call('push', { label: 'throttled', queue });
  const view = await deploy.handOver(async (client) => [await client.call('limits', queue)]);
  expect(view).toMatchObject([{ override, configured: { concurrency: 2 } }]);

  await deploy.reach('finishing');
  await deploy.ran('throttled');
  await deploy.reach('settled');
  expect(await deploy.reader.call('admin', 'limits', queue)).toMatchObject({ override, heldBy: 'rate' });
  expect(deploy.runs('throttled'), 'runs under the override').toHaveLength(1);
  await deploy.reader.call('admin', 'resetLimits', queue);
  expect(await writer.call('limits', queue)).toMatchObject({ override: null });
  await deploy.until(() => expect(deploy.runs('throttled')).toHaveLength(2));
}

export async function storedGroupControls(deploy: Deploy): Promise<void> {
  if (deploy.setup.isBroker) return;
  const { writer } = deploy;
  const [queue, group] = ['tenants', 'Zoë / 100%'];
  const override = { perGroup: { concurrency: 2 } };
  await writer.call('admin', 'setLimits', queue, override);
  await writer.call('admin', 'pauseGroup', queue, group);
  await writer.call('push', { label: 'suspended tenant', queue, group });
  const view = await deploy.handOver((client) => client.call('limits', queue));
  expect(view).toMatchObject({ override, pausedGroups: [group] });

  await deploy.reach('settled');
  expect(deploy.runs('suspended tenant'), 'runs of a paused group').toEqual([]);
  await deploy.reader.call('admin', 'resumeGroup', queue, group);
  await deploy.ran('suspended tenant');
}

/** The reader makes the last attempt of a second job, except on RabbitMQ, which cannot promote it. */
export async function logsAndAttempts(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const spec = {
    label: 'logs',
    queue: 'early',
    behaviour: 'log-and-throw-once',
    track: { args: true },
  } as const;
  const done = await writer.call('push', { ...spec, backoff: 0 });
  await deploy.untilStatus(writer, done, { state: 'succeeded' });
  const ids = [done];
  if (!deploy.setup.isBroker) {
    ids.push(await writer.call('push', spec));
    await deploy.untilStatus(writer, ids[1]!, { state: 'waiting', attempts: 1 });
  }
  await deploy.handOver((client) => Promise.all(ids.map((id) => client.call('details', id))));
  for (const id of ids.slice(1)) expect(await deploy.reader.call('promote', 'early', id)).toBe(true);

  await deploy.reach('finishing');
  const worker = expect.any(String);
  for (const id of ids) {
    await deploy.untilStatus(deploy.reader, id, { state: 'succeeded' });
    expect(await writer.call('details', id)).toMatchObject({
      log: { lines: [1, 2].map((attempt) => ({ attempt, text: `Zoë ${attempt}` })), dropped: 0 },
      startHistory: {
        starts: [
          { attempt: 1, worker, error: { message: 'The first attempt fails.' } },
          { attempt: 2, worker, error: null },
        ],
      },
      args: { label: 'logs', data: PAYLOAD.data },
      metadata: PAYLOAD.metadata,
    });
  }
}

/** The class of the job has a backoff of an hour. */
export async function backoffsAndExpiries(deploy: Deploy): Promise<void> {
  const spec = { queue: 'late', track: true };
  const { writer } = deploy;
  const retried = await writer.call('push', {
    ...spec,
    label: 'no backoff',
    behaviour: 'throw-once',
    backoff: 0,
  });
  const expired = await writer.call('push', { ...spec, label: 'expired', expiresInSeconds: 0.01 });
  await deploy.reach('finishing');
  await deploy.untilStatus(deploy.reader, retried, { state: 'succeeded', attempts: 2 });
  await deploy.untilStatus(deploy.reader, expired, {
    state: 'failed',
    error: { name: 'JobExpiredException' },
  });
}

/** A worker adds its counts when it stops. */
export async function metrics(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const queue = 'measured';
  await writer.call('push', { label: 'counted success', queue });
  await writer.call('push', { label: 'counted failure', queue, behaviour: 'fail' });
  await Promise.all([deploy.ran('counted success'), deploy.ran('counted failure')]);
  // A job that a busy worker has requeued has no wait, so the waits are only compared between the versions.
  expect(await deploy.handOver((client) => client.call('metrics', queue))).toMatchObject({
    monitoredSince: expect.any(Date),
    total: { succeeded: 1, failed: 1, runMs: { p50: expect.any(Number) } },
    jobs: [{ name: 'Step', succeeded: 1, failed: 1 }],
  });

  await deploy.reach('finishing');
  await writer.call('push', { label: 'counted later', queue });
  await deploy.ran('counted later');
  await deploy.expectRuns(once('counted success', 'counted failure', 'counted later'));
  expect((await deploy.reader.call('metrics', queue)).total).toMatchObject({ succeeded: 2, failed: 1 });
}
