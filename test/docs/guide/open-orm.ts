import { MikroORM } from '@mikro-orm/sqlite';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';

export async function openOrm(file: string): Promise<MikroORM> {
  const orm = await MikroORM.init({
    dbName: file,
    entities: [],
    discovery: { warnWhenNoEntities: false },
    // Without this, a schema diff drops the queue's tables, because no entity maps them.
    schemaGenerator: { skipTables: [/^kinetis_queue_/] },
  });
  // SQLite only: the application and the worker share one file.
  await orm.em.getConnection().execute('pragma journal_mode = wal');
  await migrateSqlQueue(orm);
  return orm;
}
