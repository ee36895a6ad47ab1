import type { EntityManagerLike } from '../executor/mikro-orm.js';
import { type KyselyConnectionLike, kyselyStatements } from '../executor/mikro-orm-sqlite.js';
import type { SqlRow } from '../executor/sql-executor.js';
import {
  adaptClient,
  type AdaptedTransaction,
  has,
  invalidTransaction,
  notInTransaction,
} from './client-adapters.js';
import { OwnTransaction } from './own-transaction.js';

/**
 * Adapts the `transaction` option of a push. Wherever a library exposes the driver's connection, statements go straight
 * to it, so that payloads reach neither the library's logger nor its errors (ADR 0033).
 */
export async function adaptTransaction(value: unknown): Promise<AdaptedTransaction> {
  if (value instanceof OwnTransaction) return value;
  if (has<Prisma>(value, '$queryRawUnsafe')) return adaptPrisma(value);
  if (has<EntityManagerLike>(value, 'getConnection', 'getTransactionContext')) return adaptMikroOrm(value);
  if (has<TransactionHost>(value, 'isTransactionActive', 'withTransaction')) return adaptHost(value);
  if (has<QueryRunner>(value, 'isTransactionActive', 'connect')) return adaptTypeOrm(value);
  if (has<TypeOrmManager>(value, 'createQueryBuilder', 'getRepository'))
    return adaptTypeOrm(value.queryRunner);
  if (
    has<TypeOrmRepository>(value, 'createQueryBuilder', 'manager') &&
    value.manager.queryRunner !== undefined
  )
    return adaptTypeOrm(value.manager.queryRunner);
  if (has<Kysely>(value, 'getExecutor', 'selectFrom')) return adaptKysely(value);
  if (has<Knex>(value, 'client', 'queryBuilder')) return adaptKnex(value);
  if (has<Drizzle>(value, 'session', 'selectDistinct')) return adaptDrizzle(value);
  if (has<SequelizeTransaction>(value, 'sequelize', 'afterCommit')) return adaptSequelize(value);
  if (has<{ getQueryInterface: unknown }>(value, 'getQueryInterface')) throw notInTransaction();
  return adaptClient(value);
}

async function adaptMikroOrm(em: EntityManagerLike): Promise<AdaptedTransaction> {
  const context = em.getTransactionContext();
  const ormConnection = em.getConnection();
  // MikroORM 6 uses Knex. MikroORM 7 uses Kysely, and logs above it.
  if (has<Knex>(context, 'client')) return { ...(await adaptKnex(context)), ormConnection };
  if (!has<KyselyConnectionLike & KyselyState>(context, 'executeQuery')) throw notInTransaction();
  const statements = kyselyStatements(context);
  return {
    statements,
    connection: context,
    isOpen: () => isKyselyOpen(context),
    onCommit: (listener) => afterMikroOrmCommit(ormConnection as Committing, context, listener),
    ormConnection,
  };
}

/** A connection object of MikroORM 7. */
interface Committing {
  commit(...values: unknown[]): Promise<void>;
}

/** The listeners of each open transaction or savepoint. */
type CommitListeners = Map<KyselyState, (() => void)[]>;

const commitListeners = new WeakMap<Committing, CommitListeners>();

/** Kysely reports no commit, and a fork of an EntityManager can drop the subscribers of MikroORM's events. */
function afterMikroOrmCommit(connection: Committing, context: KyselyState, listener: () => void): void {
  const waiting = commitListeners.get(connection) ?? watchCommits(connection);
  // Otherwise the listeners of transactions that roll back would pile up until the next commit.
  removeEnded(waiting);
  waiting.getOrInsert(context, []).push(listener);
}

function watchCommits(connection: Committing): CommitListeners {
  const waiting: CommitListeners = new Map();
  commitListeners.set(connection, waiting);
  const commit = connection.commit.bind(connection);
  connection.commit = (...values) => commit(...values).finally(() => removeEnded(waiting));
  return waiting;
}

/** Calls the listeners of those that have committed. A savepoint has the state of its transaction. */
function removeEnded(waiting: CommitListeners): void {
  for (const [context, listeners] of waiting) {
    if (isKyselyOpen(context)) continue;
    waiting.delete(context);
    if (context.isCommitted === true) for (const listener of listeners) listener();
  }
}

/** The TransactionHost of @nestjs-cls/transactional. */
interface TransactionHost {
  readonly tx: unknown;
  readonly withTransaction: unknown;
  isTransactionActive(): boolean;
}

function adaptHost(host: TransactionHost): Promise<AdaptedTransaction> {
  // Outside a transaction, `tx` silently falls back to the plain client.
  if (host.isTransactionActive()) return adaptTransaction(host.tx);
  throw invalidTransaction(
    'a TransactionHost with no active transaction',
    'Push inside a @Transactional() method or withTransaction().',
  );
}

interface QueryRunner {
  readonly isTransactionActive: boolean;
  readonly isReleased: boolean;
  connect(): Promise<unknown>;
}

/** An EntityManager or a DataSource of TypeORM. */
interface TypeOrmManager {
  readonly createQueryBuilder: unknown;
  readonly getRepository: unknown;
  readonly queryRunner?: QueryRunner;
}

interface TypeOrmRepository {
  readonly createQueryBuilder: unknown;
  readonly manager: TypeOrmManager;
}

async function adaptTypeOrm(runner: QueryRunner | undefined): Promise<AdaptedTransaction> {
  const isOpen = (): boolean => runner?.isTransactionActive === true && !runner.isReleased;
  if (!isOpen()) throw notInTransaction();
  return { ...adaptClient(await runner?.connect()), isOpen };
}

interface Knex {
  readonly client: { acquireConnection(): Promise<unknown> };
  readonly queryBuilder: unknown;
  readonly executionPromise?: Promise<unknown>;
  isCompleted?(): boolean;
}

async function adaptKnex(trx: Knex): Promise<AdaptedTransaction> {
  const isOpen = (): boolean => trx.isCompleted?.() === false;
  if (!isOpen()) throw notInTransaction();
  return {
    // The client of a transaction returns that transaction's connection, which must not be released.
    ...adaptClient(await trx.client.acquireConnection()),
    isOpen,
    onCommit: (listener) => void trx.executionPromise?.then(listener, () => undefined),
  };
}

interface SequelizeTransaction {
  readonly sequelize: unknown;
  readonly connection: unknown;
  readonly finished?: 'commit' | 'rollback';
  readonly parent?: SequelizeTransaction;
  afterCommit(callback: () => void): void;
}

function adaptSequelize(transaction: SequelizeTransaction): AdaptedTransaction {
  const isOpen = (level: SequelizeTransaction | undefined): boolean =>
    level === undefined || (level.finished === undefined && isOpen(level.parent));
  return {
    ...adaptClient(transaction.connection),
    isOpen: () => isOpen(transaction),
    onCommit: (callback) => transaction.afterCommit(callback),
  };
}

interface Drizzle {
  readonly session: { readonly client: unknown };
  readonly selectDistinct: unknown;
  readonly rollback?: unknown;
  readonly resultKind?: 'sync' | 'async';
}

function adaptDrizzle(tx: Drizzle): AdaptedTransaction {
  if (tx.resultKind === 'sync') {
    throw invalidTransaction(
      'a synchronous SQLite client of Drizzle',
      'Its transactions commit before a push can finish. Run "begin" and "commit" on db.$client yourself, and pass ' +
        'db.$client as the transaction.',
    );
  }
  if (tx.rollback === undefined) throw notInTransaction();
  return adaptClient(tx.session.client);
}

interface KyselyState {
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

interface Kysely extends KyselyState {
  readonly selectFrom: unknown;
  readonly isTransaction: boolean;
  getExecutor(): { provideConnection<T>(work: (connection: KyselyConnectionLike) => Promise<T>): Promise<T> };
}

function isKyselyOpen({ isCommitted, isRolledBack }: KyselyState): boolean {
  return isCommitted !== true && isRolledBack !== true;
}

function adaptKysely(trx: Kysely): AdaptedTransaction {
  if (!trx.isTransaction) throw notInTransaction();
  const executor = trx.getExecutor();
  const executeQuery: KyselyConnectionLike['executeQuery'] = async (query) => {
    let isSent = false;
    try {
      return await executor.provideConnection((connection) => {
        isSent = true;
        // Kysely logs in a wrapper that it puts on the connection. The method of the class does not log.
        const unlogged: Partial<KyselyConnectionLike> | null = Object.getPrototypeOf(connection);
        return (unlogged?.executeQuery ?? connection.executeQuery).call(connection, query);
      });
    } catch (error) {
      // Kysely provides no connection once the transaction has ended.
      throw isSent ? error : notInTransaction({ cause: error });
    }
  };
  const statements = kyselyStatements({ executeQuery });
  return { statements, connection: executor, isOpen: () => isKyselyOpen(trx) };
}

interface Prisma {
  /** Only the client outside a transaction has it. */
  readonly $connect?: unknown;
  $queryRawUnsafe(sql: string, ...values: unknown[]): Promise<SqlRow[]>;
  $executeRawUnsafe(sql: string, ...values: unknown[]): Promise<number>;
}

function adaptPrisma(tx: Prisma): AdaptedTransaction {
  if (tx.$connect !== undefined) throw notInTransaction();
  // `tx` itself may be a proxy that stands for every transaction, as with @InjectTransaction().
  const id: object | undefined = Reflect.get(tx, Symbol.for('prisma.client.transaction.scope_context'));
  return {
    statements: {
      run: (sql, values = []) => tx.$executeRawUnsafe(sql, ...values).catch(throwDriverError),
      all: (sql, values = []) => tx.$queryRawUnsafe(sql, ...values).catch(throwDriverError),
    },
    connection: id ?? tx,
    // Prisma rejects each statement after the end.
    isOpen: () => true,
    // Prisma prepares every statement, and MySQL cannot prepare `savepoint`.
    lacksSavepoints: Reflect.get(tx, '_activeProvider') === 'mysql',
  };
}

/** Rethrows the database's error that Prisma has wrapped, with the fields by which the dialects classify it. */
function throwDriverError(error: unknown): never {
  if (!has<{ code: string; message: string }>(error, 'code', 'message')) throw error;
  const found = error.code === 'P2010' ? /Code: `(\w+)`\. Message: `(.*)`/s.exec(error.message) : null;
  if (found === null) throw error;
  const [, code = '', message] = found;
  const isMysql = /^\d{4}$/.test(code);
  const fields = isMysql ? { errno: Number(code), sqlState: 'HY000' } : { severity: 'ERROR' };
  throw Object.assign(new Error(message), { code, ...fields });
}
