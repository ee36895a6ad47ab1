// @module-tag release
// @module-tag versions
import { describe, expect, it } from 'vitest';
import type { SqlOptions } from '../../../lib/sql.js';
import { isTested } from '../../support/servers.js';
import { backendContext, newJob, openBackend, queryOnce } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { driverNamed, newRole, openServerOrm } from '../../support/sql/servers.js';

const USE = { holdsJobs: true, holdsState: true };
const TABLES = [
  'jobs',
  'failed_jobs',
  'paused_queues',
  'schema',
  'state_records',
  'groups',
  'group_arrivals',
  'outcomes',
];
const naming = (table: string) =>
  expect.stringMatching(new RegExp(`row-level security.* kinetis_queue_${table}\\b`));
const enable = (table: string): string => `alter table kinetis_queue_${table} enable row level security`;

/** A backend whose user has every grant on the tables, but does not own them. */
async function open(options: SqlOptions = {}) {
  const driver = driverNamed('postgresql');
  const owner = await newQueueDatabase(driver);
  const user = await newRole(owner.database);
  const execute = (...statements: string[]) => queryOnce({ connection: owner }, statements.join('; '));
  await execute(`grant all on all tables in schema kinetis_queue to ${user}`);
  const warnings: string[] = [];
  const connection = { ...owner, user, password: 'secret' };
  const backend = await openBackend({ connection, ...options }, backendContext(new Map(), warnings));
  const openOrm = () => openServerOrm(driver, owner.database, { user, password: 'secret' });
  return { backend, execute, user, warnings, openOrm };
}

describe.runIf(isTested('postgres'))('row-level security', () => {
  it.each([
    ['a plain queue', {}],
    ['a queue with limits', { limits: { mail: { concurrency: 5 } } }],
  ])('is named by the fetches from %s while it hides the jobs', async (_, options) => {
    const { backend, execute, user } = await open(options);
    expect(await backend.reserve(['mail'], 1)).toEqual([]);
    await backend.store([newJob()]);
    await execute(enable('jobs'));
    const refusal = { code: 'QUEUE_SERVER_REFUSED', message: naming('jobs') };
    await expect(backend.reserve(['mail'], 1)).rejects.toMatchObject(refusal);
    await expect(backend.reserve(['mail'], 1)).rejects.toMatchObject(refusal);

    await execute(`create policy queue on kinetis_queue_jobs to ${user} using (true)`);
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
    await execute('drop policy queue on kinetis_queue_jobs');
    await expect(backend.reserve(['mail'], 1)).rejects.toMatchObject(refusal);
  });

  it('lets no job of a paused queue run if it hides the pause', async () => {
    const { backend, execute } = await open();
    await backend.store([newJob()]);
    await backend.pauseQueue('mail');
    await execute(enable('paused_queues'));
    await expect(backend.reserve(['mail'], 1)).rejects.toMatchObject({ message: naming('paused_queues') });
    expect((await backend.checkServer(USE)).write.status).toBe('rejecting');
  });

  it('is named by the counts of a process that cannot fetch, until it is fixed', async () => {
    const { backend, execute, user } = await open();
    await backend.store([newJob()]);
    await execute(enable('jobs'));
    for (const call of [
      () => backend.reserve(['mail'], 1),
      () => backend.count('mail'),
      () => backend.countReady('mail', 1),
    ])
      await expect(call()).rejects.toMatchObject({ message: naming('jobs') });
    await execute(`create policy queue on kinetis_queue_jobs to ${user} using (true)`);
    expect(await backend.count('mail')).toMatchObject({ ready: 1 });
  });

  it.each([
    ['clear', 'jobs', ['mail']],
    ['clearMatching', 'jobs', ['mail', { group: 'a' }]],
    ['retryAllFailed', 'failed_jobs', []],
    ['flushFailed', 'failed_jobs', []],
  ])('is named by %s(), which would find nothing', async (method, table, args) => {
    const { backend, execute } = await open();
    await backend[method](...args);
    await execute(enable(table));
    await expect(backend[method](...args)).rejects.toMatchObject({ message: naming(table) });
  });

  it('is named by a rejected push, also in a transaction', async () => {
    const { backend, execute, openOrm } = await open();
    await execute(enable('jobs'));
    const refused = [{ status: 'refused', error: { message: naming('jobs') } }];
    expect(await backend.store([newJob()])).toMatchObject(refused);
    const { em } = await openOrm();
    expect(
      await em.fork().transactional((transaction) => backend.store([newJob()], { transaction })),
    ).toMatchObject(refused);
  });

  it('is named at the start, instead of missing tables, if it hides their version', async () => {
    const { backend, execute } = await open();
    await execute(...TABLES.map(enable));
    for (const start of [backend.connect, backend.checkTables, backend.diagnose])
      await expect(start()).rejects.toMatchObject({ message: naming('schema') });
  });

  it('is a problem of the server check on each table that is in use, and a warning of the worker', async () => {
    const { backend, execute, warnings } = await open({ limits: { other: { concurrency: 5 } } });
    for (const table of TABLES.filter((name) => name !== 'jobs' && name !== 'paused_queues')) {
      await execute(enable(table));
      const { write } = await backend.checkServer(USE);
      expect(write).toMatchObject({ status: 'rejecting', message: naming(table) });
      expect(write.only).toBeUndefined();
      await backend.reserve(['mail'], 1);
      await backend.reserve(['mail'], 1);
      expect(warnings.splice(0)).toEqual([naming(table)]);
      await execute(enable(table).replace('enable', 'disable'));
    }
  });

  it('gives only a warning if a policy hides some jobs', async () => {
    const { backend, execute, warnings } = await open();
    await execute(enable('jobs'), "create policy some_jobs on kinetis_queue_jobs using (queue <> 'secret')");
    await backend.store([newJob()]);
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
    expect(warnings).toEqual([naming('jobs')]);
    expect((await backend.checkServer(USE)).write).toMatchObject({
      only: 'test-row',
      message: naming('jobs'),
    });
  });

  it.each<[string, (table: string, user: string) => string]>([
    ['the owner', (table, user) => `alter table ${table} owner to ${user}`],
    ['a role with BYPASSRLS', (_, user) => `alter role ${user} bypassrls`],
    ['a policy for everything', (table, user) => `create policy queue on ${table} to ${user} using (true)`],
    [
      'a condition on the user',
      (table, user) => `create policy queue on ${table} using (current_user = '${user}')`,
    ],
  ])('raises no alarm for %s', async (_, exempt) => {
    const { backend, execute, user, warnings } = await open();
    await execute(...TABLES.flatMap((table) => [enable(table), exempt(`kinetis_queue_${table}`, user)]));
    await backend.connect();
    await backend.store([newJob()]);
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
    expect((await backend.checkServer(USE)).write.status).toBe('ok');
    expect(warnings).toEqual([]);
    await execute(`reassign owned by ${user} to current_user`);
  });
});
