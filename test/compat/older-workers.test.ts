// @module-tag older-deploys
// What the workers and tools of a release do with the jobs of later features.
import { expect } from 'vitest';
import { BACKENDS, migrate, newStore, SQL_BACKENDS } from './backends.js';
import { cli, startClient, Worker } from './processes.js';
import { scenario } from './scenario.js';
import { current, firstRelease, releases, releasesWithSteps } from './versions.js';

// RabbitMQ comes first, so that its long wait overlaps with the other tests.
scenario(
  'a worker of 0.1.0 requeues jobs of envelope version 2 without running them',
  BACKENDS.toReversed(),
  async (backend) => {
    const env = await newStore(backend);
    await migrate(current, env);
    const producer = await startClient(current, env);
    const ids = await producer.call('pushUndefined', 'shared');
    const oldWorker = new Worker(firstRelease, env, '--queue=shared');
    await oldWorker.untilRequeued(ids.length);
    await oldWorker.stop();
    expect(oldWorker.messages).toEqual([]);
    expect((await producer.call('counts', 'shared')).failed ?? 0).toBe(0);

    // RabbitMQ cannot promote a job, so there the worker waits for the 30 seconds to pass.
    if (backend !== 'rabbitmq') for (const id of ids) await producer.call('promote', 'shared', id);
    const worker = new Worker(current, env, '--queue=shared', '--max-jobs=3');
    await worker.exit();
    expect(worker.messages.toSorted((a, b) => a.label.localeCompare(b.label))).toMatchObject([
      { label: 'single', attempts: 1, data: undefined },
      { label: 'step 1', attempts: 1, data: expect.any(Object) },
      { label: 'step 2', attempts: 1, data: undefined },
    ]);
  },
);

// RabbitMQ is left out, because it needs a second server for the status and cannot promote the requeued job.
scenario(
  'a worker of 0.1.0 requeues a tracked job and keeps running plain jobs',
  BACKENDS.filter((backend) => backend !== 'rabbitmq'),
  async (backend) => {
    const env = await newStore(backend);
    const withStore = { ...env, QUEUE_STATE_STORE: 'true' };
    await migrate(current, withStore);
    const producer = await startClient(current, withStore);
    const tracked = (await producer.call('pushTracked', 'shared', 'tracked')) as string;
    const oldWorker = new Worker(firstRelease, env, '--queue=shared', '--max-jobs=1');
    await oldWorker.untilRequeued(1);
    const plain = await producer.call('push', 'shared', 'plain');
    await oldWorker.untilExit();
    expect(oldWorker.ids()).toEqual([plain]);
    expect(await producer.call('status', tracked)).toMatchObject({ state: 'waiting', attempts: 0 });
    expect(await producer.call('counts', 'shared')).toMatchObject({ delayed: 1, reserved: 0, failed: 0 });

    await producer.call('promote', 'shared', tracked);
    await new Worker(current, withStore, '--queue=shared', '--max-jobs=1').exit();
    expect(await producer.call('status', tracked)).toMatchObject({ state: 'succeeded', attempts: 1 });
  },
);

scenario('a worker and the tools of 0.1.0 leave grouped jobs alone', SQL_BACKENDS, async (backend) => {
  const env = await newStore(backend);
  const limited = { ...env, QUEUE_LIMITS: JSON.stringify({ shared: { perGroup: { concurrency: 1 } } }) };
  await migrate(current, limited);
  const [producer, oldTool] = [await startClient(current, limited), await startClient(firstRelease, env)];
  const ids: string[] = [];
  for (const delaySeconds of [0, 0, 3_600]) {
    ids.push((await producer.call('push', 'shared', 'grouped', { group: 'a', delaySeconds })) as string);
  }
  // The first job's lease expires, so that the released worker would reclaim it if it could.
  await producer.call('reserve', 'shared', 0.001);
  const plain = await producer.call('push', 'shared', 'plain');
  const oldWorker = new Worker(firstRelease, env, '--queue=shared', '--max-jobs=1');
  await oldWorker.exit();
  expect(oldWorker.ids()).toEqual([plain]);
  for (const id of ids) expect(await oldTool.call('promote', 'shared', id)).toBe(false);
  for (const id of ids) expect(await oldTool.call('remove', 'shared', id)).toBe(false);
  await cli(firstRelease, ['clear', '--queue=shared', '--force'], env);
  expect(await producer.call('counts', 'shared')).toMatchObject({ ready: 2, delayed: 1, reserved: 0 });

  await producer.call('promote', 'shared', ids[2] as string);
  const worker = new Worker(current, limited, '--queue=shared', '--max-jobs=3');
  await worker.exit();
  expect(worker.ids()).toEqual(ids);
});

scenario(
  'a worker of 0.1.0 does not run a job that has committed complete()',
  SQL_BACKENDS,
  async (backend) => {
    const env = await newStore(backend);
    await migrate(firstRelease, env);
    const producer = await startClient(firstRelease, env);
    const id = (await producer.call('push', 'shared', 'paid', { behaviour: 'complete-and-hang' })) as string;
    const crashing = new Worker(current, { ...env, QUEUE_VISIBILITY_TIMEOUT_SECONDS: '5' }, '--queue=shared');
    await crashing.until(() => crashing.messages.length === 1);
    await crashing.kill();

    const oldWorker = new Worker(firstRelease, env, '--queue=shared');
    await oldWorker.untilRequeued(1);
    await oldWorker.stop();
    expect(await producer.call('promote', 'shared', id)).toBe(true);
    const worker = new Worker(current, env, '--queue=shared', '--max-jobs=1');
    await worker.exit();
    expect([oldWorker.messages, worker.messages]).toEqual([[], []]);
    expect(await producer.call('counts', 'shared')).toMatchObject({
      ready: 0,
      delayed: 0,
      reserved: 0,
      failed: 0,
    });
  },
);

scenario('a worker and the tools of 0.1.0 keep the rows of an outbox', SQL_BACKENDS, async (backend) => {
  const [env, broker] = [await newStore(backend), await newStore('redis')];
  const withOutbox = {
    ...env,
    QUEUE_CONNECTIONS: 'default,broker',
    QUEUE_BROKER_CONNECTION: 'redis',
    REDIS_BROKER_URL: String(broker['REDIS_URL']),
    QUEUE_BROKER_PREFIX: String(broker['QUEUE_PREFIX']),
    QUEUE_BROKER_OUTBOX: 'default',
  };
  const outbox = 'kinetis-outbox-broker';
  await migrate(firstRelease, env);
  const producer = await startClient(current, withOutbox);
  const id = (await producer.call('pushInTransaction', 'broker', 'shared', 'relayed')) as string;
  await cli(firstRelease, ['stats'], env);
  const oldWorker = new Worker(firstRelease, env, `--queue=${outbox}`);
  await oldWorker.untilRequeued(1);
  await oldWorker.stop();
  expect(oldWorker.messages).toEqual([]);
  expect(await producer.call('promote', outbox, id)).toBe(true);

  // The relayed job is a plain one, which a released worker of the broker runs.
  void new Worker(current, withOutbox, '--connection=broker', '--queue=idle');
  const brokerWorker = new Worker(firstRelease, broker, '--queue=shared', '--max-jobs=1');
  await brokerWorker.exit();
  expect(brokerWorker.ids()).toEqual([id]);
});

scenario(
  '0.1.0 and the current version work before and after the second migration',
  SQL_BACKENDS,
  async (backend) => {
    const env = await newStore(backend);
    await migrate(firstRelease, env);
    const oldWorker = new Worker(firstRelease, env, '--queue=old', '--max-jobs=2');
    const producer = await startClient(current, env);
    const before = await producer.call('push', 'old', 'before');
    await oldWorker.until(() => oldWorker.messages.length === 1);

    // Without a state store, the current version needs only the released tables.
    const own = await producer.call('push', 'new', 'plain');
    const worker = new Worker(current, env, '--queue=new', '--max-jobs=1');
    await worker.exit();
    expect(worker.ids()).toEqual([own]);
    await cli(current, ['migrate', '--check'], env);
    await cli(current, ['doctor'], env);
    await expect(
      cli(current, ['migrate', '--check'], { ...env, QUEUE_STATE_STORE: 'true' }),
    ).rejects.toThrow();

    await migrate(current, env);
    await cli(current, ['migrate', '--check'], { ...env, QUEUE_STATE_STORE: 'true' });
    const after = await producer.call('push', 'old', 'after');
    await oldWorker.exit();
    expect(oldWorker.ids()).toEqual([before, after]);
    for (const command of [['migrate'], ['migrate', '--check'], ['doctor']])
      await cli(firstRelease, command, env);
  },
);

scenario('a worker of 0.1.0 leaves ready, due and abandoned grouped jobs alone', ['redis'], async () => {
  const env = await newStore('redis');
  const producer = await startClient(current, env);
  const grouped = [await producer.call('push', 'shared', 'abandoned', { group: 'a' })];
  await producer.call('reserve', 'shared', 0.001);
  grouped.push(await producer.call('push', 'shared', 'due', { group: 'a', delaySeconds: 0.001 }));
  grouped.push(await producer.call('push', 'shared', 'ready', { group: 'a', uniqueKey: 'one' }));
  const plain = await producer.call('push', 'shared', 'plain');

  const oldWorker = new Worker(firstRelease, env, '--queue=shared', '--concurrency=5', '--max-jobs=1');
  await oldWorker.exit();
  expect(oldWorker.ids()).toEqual([plain]);
  const oldProducer = await startClient(firstRelease, env);
  expect(await oldProducer.call('push', 'shared', 'duplicate', { uniqueKey: 'one' })).toBeNull();
  expect(await producer.call('counts', 'shared')).toMatchObject({ ready: 3, reserved: 0, failed: 0 });

  const worker = new Worker(current, env, '--queue=shared', '--max-jobs=3');
  await worker.exit();
  expect(worker.ids()).toEqual(grouped);
});

scenario('a grouped job that a tool of 0.1.0 retried waits for a current worker', ['redis'], async () => {
  const env = await newStore('redis');
  const producer = await startClient(current, env);
  const id = (await producer.call('push', 'shared', 'fails', { group: 'a', behaviour: 'fail' })) as string;
  await new Worker(current, env, '--queue=shared', '--max-jobs=1').exit();
  await (await startClient(firstRelease, env)).call('retry', 'shared', id);

  const oldWorker = new Worker(firstRelease, env, '--queue=shared');
  await oldWorker.untilRequeued(1);
  await oldWorker.stop();
  expect(oldWorker.messages).toEqual([]);

  await producer.call('promote', 'shared', id);
  const worker = new Worker(current, { ...env, APP_IS_FIXED: 'yes' }, '--queue=shared');
  await worker.until(() => worker.messages.length === 1);
  expect(worker.messages).toMatchObject([{ id, attempts: 1 }]);
});

scenario(
  'workers before 0.3.0 neither run nor drop a job with steps',
  ['postgres', 'redis'],
  async (backend) => {
    const env = await newStore(backend);
    const withState = { ...env, QUEUE_STATE_STORE: 'true' };
    await migrate(current, withState);
    const producer = await startClient(current, withState);
    const id = (await producer.call('pushWithSteps', 'shared')) as string;
    for (const release of releases.filter((each) => !releasesWithSteps.includes(each))) {
      const oldWorker = new Worker(release, release === firstRelease ? env : withState, '--queue=shared');
      await oldWorker.untilRequeued(1);
      await oldWorker.stop();
      expect([oldWorker.messages, await producer.call('promote', 'shared', id)]).toEqual([[], true]);
    }
    await new Worker(current, withState, '--queue=shared', '--max-jobs=1').exit();
    expect(await producer.call('status', id)).toMatchObject({ state: 'succeeded' });
  },
);
