import { orUndefined } from '../internal/or-undefined.js';
import { OpenTransaction, type TransactionSource } from '../queue/index.js';

/** The parts of MikroORM that are used here. They are the same in versions 6 and 7. */
export interface TransactingManager {
  getContext(validate: false): TransactingManager;
  getConnection(): Connection;
  /** A transaction of Knex or Kysely. A savepoint has its own. */
  getTransactionContext(): object | undefined;
}

interface Broadcaster {
  dispatchEvent(event: string, context?: object): Promise<void>;
}

interface Connection {
  begin(options?: { readonly ctx?: object }): Promise<object>;
  commit(context: object, events?: Broadcaster, ...rest: unknown[]): Promise<void>;
  rollback(context: object, ...rest: unknown[]): Promise<void>;
}

const transactions = new WeakMap<object, OpenTransaction>();
const watched = new WeakSet<Connection>();

/** Finds the transaction in which a write of this global EntityManager would run. */
export function mikroOrmTransactions(root: TransactingManager): TransactionSource {
  watch(root.getConnection());
  return () => {
    // A custom `context` option may throw outside a request.
    const em = orUndefined(() => root.getContext(false));
    const context = em?.getTransactionContext();
    if (em === undefined || !context) return undefined;
    // The EntityManager can be that of another instance with the same context name, such as a tenant's.
    watch(em.getConnection());
    return transactionOf(em.getConnection(), context);
  };
}

function transactionOf(connection: Connection, context: object, parent?: OpenTransaction): OpenTransaction {
  const known = transactions.get(context);
  if (known !== undefined) return known;
  // The EntityManager of a request may be in its next transaction by the time of the insert.
  const value = { getConnection: () => connection, getTransactionContext: () => context };
  const isMeantBy = (given: unknown): boolean =>
    given === context || (given as Partial<TransactingManager>).getTransactionContext?.() === context;
  const transaction = new OpenTransaction({ value, origin: connection, isMeantBy }, parent);
  transactions.set(context, transaction);
  return transaction;
}

/** MikroORM's events cannot serve here. Version 6 has none for a savepoint, and a fork can drop its subscribers. */
function watch(connection: Connection): void {
  if (watched.has(connection)) return;
  watched.add(connection);
  const begin = connection.begin.bind(connection);
  const commit = connection.commit.bind(connection);
  const rollback = connection.rollback.bind(connection);
  connection.begin = async (options) => {
    const parent = options?.ctx && transactionOf(connection, options.ctx);
    await parent?.flush();
    const context = await begin(options);
    transactionOf(connection, context, parent);
    return context;
  };
  connection.commit = async (context, events, ...rest) => {
    const end = (): Promise<void> => transactionOf(connection, context).end('commit');
    if ('savepointName' in context) return end().then(() => commit(context, events, ...rest));
    // The application's subscribers of this event may still push.
    const dispatchEvent: Broadcaster['dispatchEvent'] = async (event, ...values) => {
      await events?.dispatchEvent(event, ...values);
      if (event === 'beforeTransactionCommit') await end();
    };
    return commit(context, { dispatchEvent }, ...rest);
  };
  connection.rollback = async (context, ...rest) => {
    await transactionOf(connection, context).end('rollback');
    return rollback(context, ...rest);
  };
}
