import { PGlite } from '@electric-sql/pglite';
import { PGLiteSocketServer } from '@electric-sql/pglite-socket';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';

export async function startPglite(): Promise<{ url: string; stop(): Promise<void> }> {
  const db = await PGlite.create();
  // The server accepts only one connection by default, but the queue and your ORM each have a pool.
  const server = new PGLiteSocketServer({ db, port: 0, maxConnections: 50 });
  await server.start();
  const url = `postgresql://postgres@${server.getServerConn()}/postgres`;
  await migrateSqlQueue({ url });
  return { url, stop: () => server.stop().then(() => db.close()) };
}
