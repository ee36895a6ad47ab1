import type { ServerDriver, ServerOrm } from './servers.js';

/** Whether a statement in the database of that MikroORM waits for a lock of another session. */
export async function isLockAwaited(orm: ServerOrm, { backend }: ServerDriver): Promise<boolean> {
  const connection = orm.em.getConnection();
  if (backend === 'postgres') {
    const waiting = await connection.execute<unknown[]>(
      `select pid from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`,
    );
    return waiting.length > 0;
  }
  // information_schema.innodb_trx would be simpler, but it is a cache that stays stale while other tests poll it.
  const [report] = await connection.execute<{ Status: string }[]>('show engine innodb status');
  const [, ...transactions] = (report?.Status ?? '').split('\n---TRANSACTION ');
  const sessions = await connection.execute<{ id: unknown; statement: string }[]>(
    // MariaDB reports a wait for an instant when it skips a locked row.
    `select id as id, left(info, 40) as statement from information_schema.processlist
      where db = database() and info not like '%skip locked%'`,
  );
  return transactions.some((text) => {
    const waiting = Number(/^LOCK WAIT [^]*? thread id (\d+)/m.exec(text)?.[1]);
    return sessions.some(({ id, statement }) => Number(id) === waiting && text.includes(statement));
  });
}
