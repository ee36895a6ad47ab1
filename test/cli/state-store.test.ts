import { readFileSync } from 'node:fs';
import Database from 'better-sqlite3';
import { describe, expect, test } from 'vitest';
import { Queue, QueueConsumer } from '../../lib/api/index.js';
import { Handle, Job, type QueuedJob } from '../../lib/index.js';
import { createConnection } from '../../lib/module/features.js';
import { ConnectionDirectory } from '../../lib/queue/index.js';
import { mentions } from '../support/mentions.js';
import { freePorts } from '../support/network/free-port.mjs';
import { privateRedis } from '../support/redis/queue.js';
import { isTested } from '../support/servers.js';
import { temporaryFile } from '../support/sql/files.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { findingsOf } from './support/findings.js';
import { sqliteStore } from './support/sqlite-store.js';
import { describeOnEachStore } from './support/stores.js';

const TOPIC = 'state store';
const NAMES_STATE = { QUEUE_CONNECTIONS: 'default,state', QUEUE_STATE_STORE: 'state' };

@Job({ track: true })
class Report {
  @Handle()
  handle(): void {}
}

/** The connection "state", on a database that has only the first migration. */
async function unmigratedState(): Promise<Record<string, string>> {
  const file = await temporaryFile();
  new Database(file).exec(readFileSync('migrations/sqlite/0001_kinetis_queue.sql', 'utf8')).close();
  return { ...NAMES_STATE, QUEUE_STATE_CONNECTION: 'sql', DB_STATE_DATABASE: file };
}

describeOnEachStore('a state store on %s', (_, open) => {
  test('is checked by doctor only if it is on', async () => {
    const { env } = await open();
    expect((await findingsOf(env)).about(TOPIC)).toEqual([]);
    expect((await findingsOf({ ...env, QUEUE_STATE_STORE: 'true' })).about(TOPIC)).toMatchObject([
      { level: 'ok' },
    ]);
  });

  test('is updated when a command retries a job of another connection', async () => {
    const [jobs, state] = [await sqliteStore(), await open('state')];
    const reporter = { warn: () => undefined, error: () => undefined };
    const connection = createConnection({ name: 'default', backend: jobs.backend, reporter });
    connection.useStateStore(createConnection({ name: 'state', backend: state.backend, reporter }));
    const queue = new Queue(connection, new ConnectionDirectory());
    const id = await queue.push(new Report());
    const consumer = new QueueConsumer(queue);
    await consumer.fail((await consumer.pop(1, ['default'])) as QueuedJob, new Error('broken'));
    expect(await queue.job(id).status()).toMatchObject({ state: 'failed' });
    const env = { ...jobs.env, ...state.env, ...NAMES_STATE };
    expect(await commandLine(['failed', 'retry', `--id=${id}`], { env })).toMatchObject({ code: 0, err: '' });
    expect(await queue.job(id).status()).toMatchObject({ state: 'waiting' });
  });
});

describe.runIf(isTested('sqlite'))('a state store on another connection', () => {
  test.each([
    ['is unknown', { QUEUE_STATE_STORE: 'state' }],
    ['has no backend', NAMES_STATE],
    ['is not durable', { ...NAMES_STATE, QUEUE_STATE_CONNECTION: 'memory' }],
    ['cannot hold state', { ...NAMES_STATE, QUEUE_STATE_CONNECTION: 'rabbitmq' }],
  ])('that %s is a problem for doctor, and blocks only the commands that need it', async (_, variables) => {
    const env = { ...(await sqliteStore()).env, ...variables };
    const { code, about } = await findingsOf(env);
    expect([code, about(TOPIC)]).toMatchObject([
      1,
      [{ level: 'problem', message: expect.stringContaining('"state"') }],
    ]);
    expect((await commandLine(['failed', 'retry', '--id=a'], { env })).code).toBe(64);
    for (const argv of [['stats'], ['pause', '--queue=mail'], ['failed', 'list'], ['migrate', '--check']]) {
      expect((await commandLine(argv, { env })).code).toBe(0);
    }
  });

  test('needs its migrations, which doctor names and migrate --check notices', async () => {
    const env = { ...(await sqliteStore()).env, ...(await unmigratedState()) };
    const { code, about } = await findingsOf(env);
    expect([code, about(TOPIC)]).toMatchObject([
      1,
      [{ mend: 'npx kinetis-queue migrate --connection=state' }],
    ]);
    const check = ['migrate', '--check', '--connection=state'];
    expect((await commandLine(check, { env })).code).toBe(1);
    const doctor = ['doctor', '--connection=state'];
    expect((await commandLine(doctor, { env })).code).toBe(1);
    expect((await commandLine(['migrate'], { env })).err).toMatch(mentions('--connection=state'));
    await commandLine(['migrate', '--connection=state'], { env });
    expect((await findingsOf(env)).about(TOPIC)).toMatchObject([{ level: 'ok' }]);
  });

  test('is what migrate applies to if the connection has no tables', async () => {
    const env = { QUEUE_CONNECTION: 'rabbitmq', ...(await unmigratedState()) };
    expect((await commandLine(['migrate', '--check'], { env })).code).toBe(1);
    expect(await jsonOf(['migrate'], { env })).toMatchObject({
      code: 0,
      json: { connection: 'state', before: 1 },
    });
    expect((await commandLine(['migrate', '--check'], { env })).code).toBe(0);
  });

  test('makes doctor exit with code 69 if it is unreachable', async () => {
    const url = `redis://127.0.0.1:${(await freePorts(1))[0]}`;
    const env = {
      ...(await sqliteStore()).env,
      ...NAMES_STATE,
      QUEUE_STATE_CONNECTION: 'redis',
      REDIS_STATE_URL: url,
    };
    const { code, about } = await findingsOf(env);
    expect([code, about(TOPIC), about('queues')]).toMatchObject([
      69,
      [{ level: 'problem' }],
      [{ cause: 'partly-checked' }, { cause: 'partly-checked' }],
    ]);
  });

  test.runIf(isTested('redis'))(
    'gets a warning from doctor if its server keeps nothing on disk',
    async () => {
      const { url } = await privateRedis();
      const env = {
        ...(await sqliteStore()).env,
        ...NAMES_STATE,
        QUEUE_STATE_CONNECTION: 'redis',
        REDIS_STATE_URL: url,
      };
      const { code, about } = await findingsOf(env);
      expect([code, about(TOPIC)]).toMatchObject([
        0,
        [{ level: 'ok' }, { level: 'warning', message: expect.stringContaining('appendonly') }],
      ]);
    },
  );
});
