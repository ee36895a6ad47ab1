// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { AcquireFailed } from '../../../lib/backends/sql/executor/sql-executor.js';
import {
  type KyselyConnectionLike,
  mikroOrmSqliteExecutor,
} from '../../../lib/backends/sql/executor/mikro-orm-sqlite.js';

interface Query {
  readonly sql: string;
  readonly parameters: readonly unknown[];
}

/** One connection that is lent in turn, as MikroORM 7 has it on SQLite; it records what is sent. */
function oneConnection(file = '/data/queue.sqlite') {
  const sent: Query[] = [];
  let line: Promise<unknown> = Promise.resolve();
  const connection: KyselyConnectionLike = {
    async executeQuery(query) {
      sent.push(query as Query);
      const { sql } = query as Query;
      if (sql === 'broken') throw new Error('broken statement');
      if (sql === 'pragma busy_timeout') return { rows: [{ timeout: 5_000 }] };
      if (sql === 'pragma database_list') return { rows: [{ seq: 0, name: 'main', file }] };
      return { rows: [{ a: 1 }], numAffectedRows: 3n };
    },
  };
  const kysely = {
    connection: () => ({
      execute(work: (lent: KyselyConnectionLike) => Promise<void>) {
        const turn = line.then(() => work(connection));
        line = turn.catch(() => undefined);
        return turn;
      },
    }),
  };
  const em = { getConnection: () => ({ getClient: () => kysely }), getTransactionContext: () => undefined };
  const executor = mikroOrmSqliteExecutor({ em, close: () => Promise.resolve() }, true);
  const texts = (): string[] =>
    sent.map(({ sql }) => sql).filter((sql) => !/^(pragma|begin$|end$)/.test(sql));
  return { executor, sent, texts };
}

const patient = { acquireTimeoutMs: 60_000 };

describe('the executor for MikroORM 7', () => {
  it('binds values, and returns the number of changed rows', async () => {
    const { executor, sent } = oneConnection();
    await executor.session(patient, async (session) => {
      expect(await session.run('update', ['?', null, 1])).toBe(3);
      expect(await session.all('select')).toEqual([{ a: 1 }]);
    });
    expect(sent.find(({ sql }) => sql === 'update')?.parameters).toEqual(['?', null, 1]);
  });

  it('never runs work whose wait for the connection has timed out', async () => {
    const { executor, texts } = oneConnection();
    let release = (): void => undefined;
    const held = executor.session(patient, async (session) => {
      await new Promise<void>((resolve) => (release = resolve));
      await session.run('held');
    });
    const given = executor.session({ acquireTimeoutMs: 5 }, (session) => session.run('too late'));
    await expect(given).rejects.toMatchObject({ reason: 'held' });
    await expect(given).rejects.toBeInstanceOf(AcquireFailed);
    release();
    await held;
    await executor.session(patient, (session) => session.run('after'));
    expect(texts()).toEqual(['held', 'after']);
  });

  it('rolls a transaction back when a statement fails, and passes the error on', async () => {
    const { executor, texts } = oneConnection();
    const failed = executor.session(patient, (session) => session.atomically(() => session.run('broken')));
    await expect(failed).rejects.toThrow('broken statement');
    await executor.session(patient, (session) => session.atomically(() => session.run('whole')));
    expect(texts()).toEqual(['begin immediate', 'broken', 'rollback', 'begin immediate', 'whole', 'commit']);
  });

  it('lets one connection of the process into a file at a time', async () => {
    const steps: string[] = [];
    const work = async (): Promise<void> => {
      steps.push('in');
      await new Promise((resolve) => setImmediate(resolve));
      steps.push('out');
    };
    await Promise.all(
      [oneConnection(), oneConnection()].map(({ executor }) => executor.session(patient, work)),
    );
    expect(steps).toEqual(['in', 'out', 'in', 'out']);
  });

  it("restores the application's busy_timeout", async () => {
    const { executor, sent } = oneConnection();
    await expect(executor.session(patient, (session) => session.run('broken'))).rejects.toThrow('broken');
    const texts = sent.map(({ sql }) => sql).filter((sql) => /^broken|busy_timeout =/.test(sql));
    expect(texts).toEqual([expect.stringContaining('busy_timeout'), 'broken', 'pragma busy_timeout = 5000']);
  });
});
