import { describe, expect, test } from 'vitest';
import type { Finding } from '../../lib/contract/index.js';
import { newJob } from '../support/backends/jobs.js';
import { isTested } from '../support/servers.js';
import { freePorts } from '../support/network/free-port.mjs';
import { temporaryFile } from '../support/sql/files.js';
import { administer, driverNamed } from '../support/sql/servers.js';
import { mentions } from '../support/mentions.js';
import { commandLine } from './support/command-line.js';
import { limitedFolder } from './support/config-file.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { serverStore, STORES } from './support/stores.js';

async function doctor(env: Store['env'], ...argv: string[]) {
  const { code, out, err } = await commandLine(['doctor', '--json', '--observe=0.05', ...argv], { env });
  const { findings } = JSON.parse(out) as { findings: Finding[] };
  return {
    code,
    err,
    findings,
    about: (topic: string) => findings.filter((finding) => finding.topic === topic),
  };
}

describe.each(STORES)('on %s', (_, open) => {
  test('a healthy store has no problem, and needs no fix other than server settings', async () => {
    const { env, backend } = await open();
    await backend.store([newJob()]);
    const { code, err, findings } = await doctor(env, '--waited=3600');
    expect({ code, err }).toEqual({ code: 0, err: '' });
    const mended = findings.filter(({ level, topic }) => level !== 'ok' && topic !== 'settings');
    expect(mended).toEqual([]);
    expect(findings.map(({ topic }) => topic)).toEqual(
      expect.arrayContaining(['connection', 'server', 'grants', 'clock', 'queues']),
    );
  });

  test('waiting jobs are a problem only if no worker fetches them', async () => {
    const { env, backend } = await open();
    await backend.store([newJob(), newJob()]);
    const lonely = await doctor(env, '--waited=0.000001');
    expect(lonely.code).toBe(1);
    expect(lonely.about('queue mail')).toMatchObject([
      {
        topic: 'queue mail',
        queue: 'mail',
        cause: 'no-worker',
        level: 'problem',
        message: expect.stringMatching(mentions(2)),
        mend: expect.stringContaining('--queue=mail'),
      },
    ]);
    await backend.reserve(['mail'], 1);
    const busy = await doctor(env, '--waited=0.000001');
    expect(busy.code).toBe(0);
    expect(busy.about('queue mail')).toMatchObject([
      { level: 'warning', mend: expect.stringContaining('--concurrency') },
    ]);
  });

  test('a paused queue with jobs causes a warning', async () => {
    const { env, backend } = await open();
    await backend.store([newJob()]);
    await commandLine(['pause', '--queue=mail'], { env });
    const { code, about } = await doctor(env, '--waited=0.000001');
    expect(code).toBe(0);
    expect(about('queue mail')).toMatchObject([
      {
        topic: 'queue mail',
        queue: 'mail',
        cause: 'paused',
        level: 'warning',
        message: expect.stringMatching(mentions('paused', 1)),
        mend: expect.stringContaining('resume --queue=mail'),
      },
    ]);
  });
});

test('it prints a line for each finding, with the fix below it', { tags: ['no-server'] }, async () => {
  const { env, backend } = await sqliteStore();
  await backend.store([newJob()]);
  const argv = ['doctor', '--waited=0.000001', '--observe=0.05'];
  const { code, out, err } = await commandLine(argv, { env });
  expect({ code, err }).toEqual({ code: 1, err: '' });
  const { findings } = await doctor(env, '--waited=0.000001');
  const lines = findings.flatMap(({ level, topic, mend, link }) => [
    expect.stringMatching(mentions(level, topic)),
    ...(mend === null ? [] : [expect.stringContaining(mend)]),
    ...(link ? [expect.stringContaining(link.command)] : []),
  ]);
  expect(out.trimEnd().split('\n')).toEqual(lines);
});

test('missing tables are a problem, with the command that makes them', { tags: ['no-server'] }, async () => {
  const env = { QUEUE_CONNECTION: 'sql', DB_DATABASE: await temporaryFile() };
  const { code, about } = await doctor(env);
  expect(code).toBe(1);
  expect(about('schema')).toEqual([
    {
      topic: 'schema',
      level: 'problem',
      message: expect.stringContaining(env.DB_DATABASE),
      mend: expect.stringContaining('kinetis-queue migrate'),
    },
  ]);
});

test.each(['redis', 'postgresql'])(
  'a server of %s that is unreachable is a problem, and exits with 69',
  { tags: ['no-server'] },
  async (name) => {
    const [port = 0] = await freePorts(1);
    const env: Record<string, string> =
      name === 'redis'
        ? { QUEUE_CONNECTION: 'redis', REDIS_PORT: String(port), REDIS_PASSWORD: 'hunter2' }
        : {
            QUEUE_CONNECTION: 'sql',
            DB_DRIVER: name,
            DB_PORT: String(port),
            DB_DATABASE: 'q',
            DB_PASSWORD: 'hunter2',
          };
    const { code, findings } = await doctor(env);
    expect(code).toBe(69);
    expect(findings.at(-1)).toMatchObject({
      topic: 'server',
      level: 'problem',
      mend: expect.stringContaining('QUEUE_CONNECTION_FAILED'),
    });
    expect(JSON.stringify(findings)).not.toContain('hunter2');
  },
);

test('a configuration that cannot be used exits with 64', { tags: ['no-server'] }, async () => {
  expect((await commandLine(['doctor'], { env: {} })).code).toBe(64);
  expect((await doctor({ QUEUE_CONNECTION: 'sql' })).code).toBe(64);
});

test.runIf(isTested('postgres'))(
  'a user of PostgreSQL that may only push gets the permissions that a worker would need listed',
  async () => {
    const { env } = await serverStore('postgresql');
    const driver = driverNamed('postgresql');
    const role = `kinetis_test_pusher_${process.pid}`;
    const database = env['DB_DATABASE'] ?? '';
    await administer(driver, `create role ${role} login password 'pusher'`, database);
    try {
      await administer(
        driver,
        `grant usage on schema kinetis_queue to ${role};
       grant insert, select (id, queue, unique_key) on kinetis_queue_jobs to ${role};
       grant select (queue, state, due_at) on kinetis_queue_jobs to ${role};
       grant select (queue) on kinetis_queue_failed_jobs to ${role};
       grant select on kinetis_queue_paused_queues, kinetis_queue_schema to ${role}`,
        database,
      );
      const { code, about } = await doctor({ ...env, DB_USER: role, DB_PASSWORD: 'pusher' }, '--queue=mail');
      expect(code).toBe(0);
      const tables = ['kinetis_queue_jobs', 'kinetis_queue_failed_jobs', 'kinetis_queue_paused_queues'];
      expect(about('grants')).toMatchObject([
        {
          level: 'warning',
          message: expect.stringMatching(mentions('select', 'update', 'insert', 'delete', ...tables)),
        },
        { level: 'ok', message: expect.stringContaining('kinetis_queue_groups') },
      ]);
    } finally {
      await administer(driver, `drop owned by ${role}; drop role ${role}`, database);
    }
  },
);

test('a backend that cannot list its queues is asked by name', { tags: ['no-server'] }, async () => {
  const store = await sqliteStore();
  await store.backend.store([newJob()]);
  const folder = await limitedFolder(store, { listQueues: false });
  const argv = ['doctor', '--json', '--config=config.mjs', '--waited=0.000001', '--observe=0.05'];
  const all = await commandLine(argv, { folder });
  expect(all.code).toBe(0);
  expect((JSON.parse(all.out) as { findings: Finding[] }).findings.at(-1)).toMatchObject({
    topic: 'queues',
    level: 'warning',
    mend: expect.stringContaining('--queue'),
  });
  expect((await commandLine([...argv, '--queue=mail'], { folder })).code).toBe(1);
});

test.each([true, false])(
  'monitoring is advised for unlisted queues only if it is off (%s)',
  { tags: ['no-server'] },
  async (monitoring) => {
    const folder = await limitedFolder(await sqliteStore(), { listQueues: false }, { monitoring });
    const { out } = await commandLine(['doctor', '--json', '--config=config.mjs', '--observe=0.05'], {
      folder,
    });
    const { mend } = JSON.parse(out).findings.find(({ cause }) => cause === 'unchecked');
    expect(mend.includes('monitoring')).toBe(!monitoring);
  },
);
