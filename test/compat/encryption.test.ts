// Version 0.5.0 is the last release without the option `encryption`.
import Database from 'better-sqlite3';
import { expect } from 'vitest';
import type { Connections } from './app/connections.js';
import { SECRET_VALUE } from './app/payload.js';
import type { SecretOperations } from './app/secrets-client.js';
import type { Call } from './app/secrets.module.js';
import { migrate, SQL_BACKENDS } from './backends.js';
import { newSetup, type SetupName } from './features/setups.js';
import { Client, Program } from './processes.js';
import { eventually, scenario } from './scenario.js';
import { current, type Environment, releases, type Version } from './versions.js';

type SecretClient = Client<SecretOperations>;

const old = releases.find(({ name }) => name === '0.5.0')!;

/** RabbitMQ cannot promote a job, so a test would have to wait out the 30 seconds for which 0.5.0 requeues it. */
const SETUPS = ['sqlite', 'postgres', 'mariadb', 'redis'] as const;

const KEY = Buffer.alloc(32, 7).toString('base64');
const LOGIN = { token: SECRET_VALUE.token };
const STEP = { step: 'create' };

/** Returns the variables of a new store, without and with a key. */
async function newDeployment(name: SetupName): Promise<{ env: Environment; keyed: Environment }> {
  const { env, stateEnv } = await newSetup(name, old);
  await migrate(current, stateEnv);
  const connections = JSON.parse(env['APP_CONNECTIONS']!) as Connections;
  for (const [, options] of Object.values(connections))
    Object.assign(options, { encryption: { keys: [KEY] } });
  return { env, keyed: { ...env, APP_CONNECTIONS: JSON.stringify(connections) } };
}

function startClient(version: Version, env: Environment): Promise<SecretClient> {
  return Client.start(version, 'secrets-client.js', env);
}

function startWorker(version: Version, env: Environment, queues: readonly string[], ...flags: string[]) {
  return new Program<Call>(version, ['secrets-worker.js', `--queue=${queues.join(',')}`, ...flags], env);
}

function callsIn({ messages }: Program<Call>, queue: string): object[] {
  return messages.filter((call) => call.queue === queue).map(({ job }) => job);
}

function untilParked(client: SecretClient, queue: string): Promise<void> {
  return eventually(async () => expect(await client.call('parked', queue), 'the parked job').toHaveLength(1));
}

/** No job of these tests has a delay, so a delayed job is one that 0.5.0 has received and requeued. */
async function untilRequeued(client: SecretClient, queue: string, connection = 'default'): Promise<string> {
  const { id, job, body } = await eventually(async () => {
    const jobs = await client.call('delayed', queue, connection);
    expect(jobs, `the requeued job of "${queue}"`).toHaveLength(1);
    return jobs[0]!;
  });
  // Without this entry, 0.5.0 would requeue the job for its unknown argument, and fail it when its grace ends.
  expect(JSON.parse(body).requires ?? [], 'the required features').toContain('encryption');
  expect(job, `the next attempt in "${queue}"`).toMatchObject({ attempts: 1 });
  return id;
}

/** By queue, the calls of handlers that the current worker must report after 0.5.0 has requeued each job. */
const CALLS = {
  argument: [LOGIN],
  fields: [{ data: SECRET_VALUE }],
  chain: [{ holds: false }],
  steps: [{ signals: [] }, STEP],
  // Version 0.5.0 itself pushes the following jobs, from records of the current code.
  schedule: [LOGIN],
  debounce: [LOGIN],
  callback: [LOGIN],
  flow: [LOGIN],
  key: [LOGIN],
  woken: [{ signals: ['go'] }],
};

async function leaveEncryptedJobs(name: SetupName): Promise<void> {
  const { env, keyed } = await newDeployment(name);
  const queues = Object.keys(CALLS);
  const [client, oldClient] = await Promise.all([startClient(current, keyed), startClient(old, env)]);
  const firstWorker = startWorker(current, keyed, ['woken']);
  const woken = await client.call('approval', 'woken', ['go']);
  await untilParked(client, 'woken');
  await firstWorker.exit('SIGTERM');

  await client.call('hold', { queue: 'key', uniqueKey: 'key' });
  const oldWorker = startWorker(old, env, [...queues, 'plain', 'later-link'], '--concurrency=2');
  await oldWorker.until(() => callsIn(oldWorker, 'key').length > 0);
  await client.call('login', { queue: 'key', uniqueKey: 'key', onDuplicate: 'replace' });
  oldWorker.emit('release');
  const login = await client.call('login', { queue: 'argument', track: true });
  await client.call('charge', { queue: 'fields' });
  await client.call('chain', 'chain');
  const steps = await client.call('approval', 'steps', []);
  await client.call('schedule', 'schedule', 1);
  await client.call('login', { queue: 'debounce', debounce: { key: 'key', seconds: 0.1 } });
  await client.call('batch', 'callback');
  await client.call('flow', 'flow');
  await oldClient.call('signal', woken, 'go', 'approved');

  const ids = await Promise.all(queues.map((queue) => untilRequeued(client, queue)));
  await oldWorker.stop();
  expect(oldWorker.messages, `the calls in ${old.name}`).toEqual([
    { queue: 'key', job: { holds: true } },
    { queue: 'plain', job: { holds: false } },
    { queue: 'plain', job: { holds: false } },
  ]);

  for (const [index, queue] of queues.entries()) await client.call('promote', queue, ids[index]!);
  const worker = startWorker(current, keyed, [...queues, 'later-link']);
  await worker.until(() => [...queues, 'later-link'].every((queue) => callsIn(worker, queue).length > 0));
  const resultsIn = (reader: SecretClient) =>
    Promise.all([login, steps, woken].map((id) => reader.call('result', id)));
  expect(await resultsIn(client), 'the results').toEqual([LOGIN, [SECRET_VALUE], [SECRET_VALUE, 'approved']]);
  expect(await resultsIn(oldClient), `the results in ${old.name}`).toEqual(
    Array(3).fill('UNSERIALIZABLE_RESULT'),
  );
  await worker.exit('SIGTERM');
  for (const [queue, calls] of Object.entries({ ...CALLS, 'later-link': [LOGIN] }))
    expect(callsIn(worker, queue), `the calls of "${queue}"`).toEqual(calls);
}

scenario(`${old.name} runs no encrypted job, and reads no encrypted result`, SETUPS, leaveEncryptedJobs, [
  'redis',
]);

async function relayEncryptedJob(name: SetupName): Promise<void> {
  const { env, keyed } = await newDeployment(name);
  const client = await startClient(current, keyed);
  await client.call('pushToOutbox', 'relayed');

  const oldWorker = startWorker(old, env, ['relayed'], '--connection=broker');
  const id = await untilRequeued(client, 'relayed', 'broker');
  await oldWorker.stop();
  expect(oldWorker.messages, `the calls in ${old.name}`).toEqual([]);

  await client.call('promote', 'relayed', id, 'broker');
  const worker = startWorker(current, keyed, ['relayed'], '--connection=broker', '--max-jobs=1');
  await worker.exit();
  expect(callsIn(worker, 'relayed')).toEqual([LOGIN]);
}

scenario(
  `${old.name} relays an encrypted job from the outbox, and does not run it`,
  SQL_BACKENDS,
  relayEncryptedJob,
  ['postgres'],
);

async function finishPlainWork(name: SetupName): Promise<void> {
  const { env, keyed } = await newDeployment(name);
  const oldClient = await startClient(old, env);
  const oldWorker = startWorker(old, env, ['early']);
  const finished = await oldClient.call('login', { queue: 'early', track: true });
  const parked = await oldClient.call('approval', 'early', ['go', 'unread']);
  await oldClient.call('result', finished);
  await untilParked(oldClient, 'early');
  await oldWorker.exit('SIGTERM');
  await oldClient.call('signal', parked, 'unread', SECRET_VALUE);
  const waiting = await oldClient.call('login', { queue: 'late', track: true });

  const worker = startWorker(current, keyed, ['early', 'late']);
  const client = await startClient(current, keyed);
  await client.call('signal', parked, 'go', 'approved');
  const results = await Promise.all([finished, waiting, parked].map((id) => client.call('result', id)));
  expect(results).toEqual([LOGIN, LOGIN, [SECRET_VALUE, 'approved', SECRET_VALUE]]);
  await worker.exit('SIGTERM');
  expect(callsIn(worker, 'early'), 'the replay').not.toContainEqual(STEP);
}

scenario(`a worker with a key finishes the unencrypted work of ${old.name}`, SETUPS, finishPlainWork, [
  'sqlite',
]);

/** Ids, times and the random names of workers and their writes, which differ between two runs. */
const VARYING =
  /\b[\da-f]{32}\b|\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b|(?<="(id|run|worker|writer|origin|wake)":")[^"]+/g;

/** Returns the jobs that a version stores without the option, and the records that can hold their values. */
async function storedBy(version: Version, name: SetupName): Promise<string[]> {
  const { env } = await newDeployment(name);
  const client = await startClient(version, env);
  const worker = startWorker(version, env, ['early']);
  await client.call('result', await client.call('login', { queue: 'early', track: true }));
  const parked = await client.call('approval', 'early', ['go']);
  await untilParked(client, 'early');
  await worker.exit('SIGTERM');
  await client.call('signal', parked, 'unread', SECRET_VALUE);
  await client.call('login', { queue: 'argument' });
  await client.call('charge', { queue: 'fields' });
  await client.call('chain', 'chain');
  await client.call('approval', 'steps', []);
  await client.call('schedule', 'schedule', 3_600);
  await client.call('login', { queue: 'debounce', debounce: { key: 'key', seconds: 3_600 } });
  await client.call('batch', 'callback');
  await client.call('flow', 'flow');
  await client.call('pushToOutbox', 'relayed');
  await client.exit('SIGTERM');

  const db = new Database(env['DB_DATABASE'], { readonly: true });
  const rows = db
    .prepare(
      `select queue || ' ' || v || ' ' || body from kinetis_queue_jobs
       union all select kind || ' ' || value from kinetis_queue_state_records
       where kind in ('job', 'batch-part', 'steps-page', 'timer:default')`,
    )
    .pluck()
    .all() as string[];
  db.close();
  return rows.map((row) => row.replace(VARYING, '*')).toSorted();
}

scenario(`a connection without the option stores the same bytes as ${old.name}`, ['sqlite'], async (name) => {
  const [before, now] = await Promise.all([storedBy(old, name), storedBy(current, name)]);
  expect(before.join()).toContain(SECRET_VALUE.token);
  expect(now).toEqual(before);
});
