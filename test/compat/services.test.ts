// Applications with different classes or connection names, of which one still runs the previous release.
import { expect } from 'vitest';
import type { Connections } from './app/connections.js';
import type { FeatureOperations } from './app/features-client.js';
import type { Observed } from './app/features.module.js';
import { type Backend, BACKENDS, migrate, newStore } from './backends.js';
import { newSetup, type SetupName, SETUPS } from './features/setups.js';
import { Client, Program, startClient, Worker } from './processes.js';
import { scenario } from './scenario.js';
import { current, previousRelease } from './versions.js';

/** Version 0.5.0 ends the default grace after this many postponements of its own. */
const ROUNDS_OF_GRACE = 20;

async function keepGrace(backend: Backend): Promise<void> {
  const env = await newStore(backend);
  await migrate(current, env);
  const client = await startClient(current, env);
  const id = await client.call('push', 'shared', 'postponed');

  const lacking = { ...env, APP_LACKS_CLASS: 'true' };
  await new Worker(current, lacking, '--queue=shared', `--max-jobs=${ROUNDS_OF_GRACE + 1}`).untilExit();
  const oldWorker = new Worker(previousRelease, lacking, '--queue=shared', '--max-jobs=1');
  await oldWorker.untilExit();
  expect(oldWorker.output).toContain('"job.not-rebuilt"');

  if (backend !== 'rabbitmq') await client.call('promote', 'shared', id!);
  const worker = new Worker(previousRelease, env, '--queue=shared', '--max-jobs=1');
  await worker.exit();
  expect(worker.messages).toMatchObject([{ id, attempts: 1 }]);
}

scenario(
  `${previousRelease.name} leaves a job its grace after many short postponements`,
  BACKENDS,
  keepGrace,
  ['redis'],
);

async function runUnderStoredName(name: SetupName): Promise<void> {
  const { env, stateEnv } = await newSetup(name, previousRelease);
  await migrate(current, stateEnv);
  const connections = JSON.parse(env['APP_CONNECTIONS']!) as Connections;
  const [backend, options] = connections['default']!;
  const envWith = (more: Connections) => ({
    ...env,
    APP_CONNECTIONS: JSON.stringify({ ...connections, ...more }),
  });

  const apiEnv = envWith({ default: [backend, { ...options, storedName: 'billing' }] });
  const api = await Client.start<FeatureOperations>(current, 'features-client.js', apiEnv);
  const queue = 'billed';
  await api.call('push', { label: 'debounced', queue, debounce: { key: 'key', seconds: 0.1 } });
  await api.call('upsertSchedule', 'billing', { label: 'scheduled', queue }, { everySeconds: 1 });
  await api.call('batch', [{ label: 'member', queue }], { onSuccess: { label: 'callback', queue } });

  const worker = new Program<Observed>(
    previousRelease,
    ['features-worker.js', '--connection=billing', `--queue=${queue}`],
    envWith({ billing: [backend, { ...options, inbox: undefined }] }),
  );
  const hasRun = (label: string) => worker.messages.some((message) => message.label === label);
  await worker.until(() => ['debounced', 'scheduled', 'callback'].every(hasRun));
}

scenario(
  `a connection of ${previousRelease.name} runs the work that is stored under its name`,
  SETUPS,
  runUnderStoredName,
  ['sqlite'],
);
