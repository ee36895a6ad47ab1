import { setDeadline } from '../../../internal/deadline.js';
import { AcquireFailed, type SqlExecutor, type SqlSession } from './sql-executor.js';
import { inTurn, LOCK_SLICE_MS } from './sqlite.executor.js';
import { type KyselyConnectionLike, type KyselyLike, kyselyStatements } from './mikro-orm.js';
import { fileOf } from './same-file.js';
import { type Statements, withTransactions } from './transaction.js';

export interface KyselySqliteOptions {
  /** MikroORM's connection, and the kysely instance that it has at the moment. */
  readonly connection: unknown;
  readonly kysely: () => KyselyLike;
  /** The connection is the queue's alone: what is set on it may stay. */
  readonly owned: boolean;
  readonly close: () => Promise<void>;
}

/** SQLite through MikroORM 7: kysely lends its one connection. */
export function kyselySqliteExecutor(options: KyselySqliteOptions): SqlExecutor {
  /** The file of the connection, once it was asked; null for a database in memory. */
  let own: string | null | undefined;
  const hold = <T>(timeoutMs: number, work: (session: SqlSession) => Promise<T>): Promise<T> =>
    holdConnection(options.kysely(), timeoutMs, async (connection) => {
      const statements = kyselyStatements(connection);
      const restore = await limitBusyTimeout(statements);
      try {
        if (own === undefined) own = await fileOf(statements);
        return await inTurn(own ?? ':memory:', () =>
          work(withTransactions(statements, { begin: 'begin immediate' })),
        );
      } finally {
        if (!options.owned) await restore();
      }
    });
  return {
    session: ({ acquireTimeoutMs }, work) => hold(acquireTimeoutMs, work),
    ormConnection: options.connection,
    close: options.close,
  };
}

/** As in busy-timeout.ts; kysely prepares each statement anew. */
async function limitBusyTimeout(statements: Statements): Promise<() => Promise<void>> {
  const [row] = await statements.all('pragma busy_timeout');
  const current = row?.['timeout'];
  if (typeof current !== 'number' || current <= LOCK_SLICE_MS) return () => Promise.resolve();
  await statements.all(`pragma busy_timeout = ${LOCK_SLICE_MS}`);
  return async () => {
    await statements.all(`pragma busy_timeout = ${current}`);
  };
}

/** kysely's line cannot be left: a wait that was given up still gets its turn, and then does nothing. */
function holdConnection<T>(
  kysely: KyselyLike,
  timeoutMs: number,
  work: (connection: KyselyConnectionLike) => Promise<T>,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let state: 'waiting' | 'running' | 'abandoned' = 'waiting';
    const cancel = setDeadline(timeoutMs, () => {
      if (state !== 'waiting') return;
      state = 'abandoned';
      reject(new AcquireFailed('held', `No connection of the database was free for ${timeoutMs} ms.`));
    });
    kysely
      .connection()
      .execute(async (connection) => {
        if (state === 'abandoned') return;
        state = 'running';
        cancel();
        resolve(await work(connection));
      })
      .catch((error: unknown) => {
        cancel();
        reject(
          state === 'running'
            ? error
            : new AcquireFailed('lost', 'The connection of the database cannot be opened.', { cause: error }),
        );
      });
  });
}
