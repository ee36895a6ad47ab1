import { QueueConfigurationException } from '../../contract/index.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import type { SqlSession } from './executor/sql-executor.js';
import { assertSchema, missingVersions } from './migrations.js';

/**
 * Keeps a connection from using tables that lack a required migration, so that no other code has to work without one. The
 * version is read before each piece of work until it has passed once. A process can therefore start before the migration.
 */
export class SchemaCheck {
  #state: 'unknown' | 'outdated' | 'passed' = 'unknown';

  constructor(private readonly connection: string) {}

  get hasPassed(): boolean {
    return this.#state === 'passed';
  }

  get hasFailed(): boolean {
    return this.#state === 'outdated';
  }

  /** Reads the version, and throws `SchemaOutdatedException` if the tables are missing or older. */
  async run(session: SqlSession, dialect: SqlDialect): Promise<void> {
    const applied = await dialect.readVersions(session).catch((error: unknown) => {
      // A user who only pushes need not see the version. A permission or row-level security may hide it.
      if (error instanceof QueueConfigurationException || dialect.classify(error) === 'forbidden')
        return null;
      if (dialect.classify(error) === 'schema') return [];
      throw error;
    });
    if (applied === null) this.#state = 'passed';
    else this.accept(applied);
  }

  /** The same for versions that the caller has read. A missing inbox throws too, but does not stop other work. */
  accept(applied: readonly number[], { inbox = false }: { readonly inbox?: boolean } = {}): void {
    const isReady = missingVersions(applied, {}).length === 0;
    this.#state = isReady ? 'passed' : 'outdated';
    assertSchema(applied, { inbox }, this.connection);
  }
}
