// @module-tag release
// @module-tag versions
import { Module } from '@nestjs/common';
import { describe, expect, it } from 'vitest';
import { defineJob, JobHandler, KinetisQueueModule } from '../../../lib/index.js';
import { sql } from '../../../lib/sql.js';
import { commandLine } from '../../cli/support/command-line.js';
import { provider } from '../../module/support/boot.js';
import { start } from '../../module/support/run.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { openInbox, openSecuredInbox } from './inbox-fixture.js';

const Invoice = defineJob('Invoice');
const invoice = (id, columns = {}) => ({ name: 'Invoice', args: { id }, ...columns });
const ids = (jobs) => jobs.map(({ data }) => data.id);
const policy = (name, rest) => `create policy ${name} on kinetis_queue_inbox ${rest};`;
const allow = (...commands) =>
  commands.map((command) => policy(`may_${command}`, `for ${command} using (true)`)).join('');
const DISABLE = 'alter table kinetis_queue_inbox disable row level security';

/** The SQL for a role, and what the log and the doctor must name. */
const BLOCKING = {
  'no policy': [() => 'select 1', 'no policy'],
  'a policy for another role': [() => policy('monitors', 'to pg_monitor using (true)'), 'monitors'],
  'only a policy for inserts': [() => policy('producers', 'with check (true)'), 'producers'],
  'only select': [() => allow('select'), 'may_select'],
  'no delete': [() => allow('select', 'update'), 'may_update'],
  'no update': [() => allow('select', 'delete'), 'may_delete'],
  'a restrictive policy': [
    () => allow('all') + policy('keep', 'as restrictive for delete using (false)'),
    'keep',
  ],
  'FORCE for the owner': [
    (role) => `alter table kinetis_queue_inbox owner to ${role}, force row level security`,
    'no policy',
  ],
};

async function doctor({ connection: { user, password = '', host, port, database } }) {
  const env = {
    QUEUE_CONNECTION: 'sql',
    DB_URL: `postgres://${user}:${password}@${host}:${port}/${database}`,
  };
  const { code, out } = await commandLine(['doctor', '--json'], { env });
  return { code, findings: JSON.parse(out).findings.filter(({ cause }) => cause === 'inbox') };
}

describe.runIf(isTested('postgres'))('row-level security on the inbox', () => {
  it('does not let --stop-when-empty report an empty queue', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.insert(invoice(1));
    @Module({
      imports: [
        KinetisQueueModule.forRoot({
          connections: { default: sql({ connection: worker.connection, inbox: true }) },
        }),
      ],
      providers: [provider(JobHandler(Invoice), () => undefined)],
    })
    class AppModule {}
    expect(await start(AppModule, ['--stop-when-empty', '--max-connection-failures=2']).ended).toBe(69);
  });

  it.for(Object.entries(BLOCKING))(
    'with %s is reported, and the row runs after the fix',
    async ([, [sqlFor, named]]) => {
      const { owner, worker, role } = await openSecuredInbox();
      await owner.query(sqlFor(role));
      await owner.insert(invoice(1));
      await worker.work([Invoice]);
      expect(JSON.stringify(await worker.logged('inbox.failing'))).toContain(named);
      expect(await doctor(worker)).toMatchObject({
        code: 1,
        findings: [{ level: 'problem', message: expect.stringContaining(named) }],
      });
      await owner.query(DISABLE);
      await worker.logged('inbox.restored');
      await owner.insert(invoice(2));
      expect(ids(await worker.ran(2))).toEqual([1, 2]);
    },
  );

  it('gives no job and no failure for a row that it keeps, and lets the other rows pass', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query(
      allow('select', 'update') + policy('only_plain', 'for delete using (priority is null)'),
    );
    await owner.insert(
      invoice(1),
      invoice(2, { priority: 1 }),
      invoice(3, { priority: 1, args: '{' }),
      invoice(4),
    );
    const { admin } = await worker.work([Invoice]);
    expect(ids(await worker.ran(2))).toEqual([1, 4]);
    expect(JSON.stringify(await worker.logged('inbox.postponed'))).toContain('only_plain');
    expect((await admin.failed.list()).jobs).toEqual([]);
    expect(await owner.waiting()).toBe(2);
  });

  it('gives no job if it begins while a worker runs', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query(allow('select', 'update', 'delete'));
    await owner.insert(invoice(1));
    const { queue } = await worker.work([Invoice], { queues: ['other'] });
    await owner.emptied();
    await owner.query('drop policy may_delete on kinetis_queue_inbox');
    await owner.insert(invoice(2));
    expect(JSON.stringify(await worker.logged('inbox.failing'))).toContain('may_update');
    expect(await queue.size()).toBe(1);
  });

  it('causes a warning if a policy may hide some rows', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query(policy('only_plain', 'using (priority is null)'));
    await owner.insert(invoice(1, { priority: 1 }), invoice(2));
    await worker.work([Invoice]);
    expect(ids(await worker.ran(1))).toEqual([2]);
    expect(JSON.stringify(worker.logs)).toContain('only_plain');
    expect((await doctor(worker)).findings).toMatchObject([
      { level: 'warning', message: expect.stringContaining('only_plain') },
    ]);
  });

  it('is named to a user whom it does not restrict only if rows are late', async () => {
    const { owner } = await openSecuredInbox();
    await owner.query(allow('select'));
    expect((await doctor(owner)).findings).toEqual([]);
    await owner.insert(invoice(1, { inserted_at: 1 }));
    expect(JSON.stringify(await doctor(owner))).toContain('may_select');
  });

  it('is named if it rejects the retry of a failed row, which stays failed', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query(allow('select', 'update', 'delete'));
    await owner.insert(invoice(1, { args: '{' }));
    const app = await worker.work([Invoice]);
    const failed = await worker.failed(app);
    await expect(app.admin.failed.retry(failed[0].id)).rejects.toThrow('row-level security');
    expect(await worker.failed(app)).toEqual(failed);
  });

  it('does not let a retry copy a failed row that it cannot delete', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query(DISABLE);
    await owner.insert(invoice(1, { args: '{' }));
    const app = await worker.work([Invoice]);
    const [{ id }] = await worker.failed(app);
    await app.close();
    await owner.query(`
      alter table kinetis_queue_failed_jobs enable row level security;
      create policy reads on kinetis_queue_failed_jobs for select using (true);
      create policy locks on kinetis_queue_failed_jobs for update using (true)`);
    const { admin } = await worker.connect();
    await expect(admin.failed.retry(id)).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
    expect(await owner.waiting()).toBe(0);
  });
});

it('a trigger that skips the deletion of a row does not make it run', { tags: ['no-server'] }, async () => {
  const inbox = await openInbox();
  await inbox.query(
    'create trigger keep before delete on kinetis_queue_inbox when old.priority = 1 begin select raise(ignore); end',
  );
  await inbox.insert(invoice(1, { priority: 1 }), invoice(2));
  await inbox.work([Invoice]);
  expect(ids(await inbox.ran(1))).toEqual([2]);
  await waitFor('the warning', () => JSON.stringify(inbox.logs).includes('trigger'));
});
