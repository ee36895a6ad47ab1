import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { QueueBackend } from '../../../lib/contract/index.js';
import { JobFailedPermanently, JobSettlementLost, JobSucceeded } from '../../../lib/events/index.js';
import type { JobDelivery } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { backendContext } from '../../support/sql/files.js';
import { type Handler, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { createDatabase, type Database, isAvailable } from './databases.js';
import { type Client, LIBRARIES } from './libraries.js';

const RESULT = { text: `?, $1, :seq, 'quotes' and \\ é😀` };

describe.each((['postgresql', 'mysql', 'sqlite'] as const).filter(isAvailable))('complete() (%s)', (kind) => {
  let database: Database;
  let backend: QueueBackend;

  beforeAll(async () => {
    database = await createDatabase(kind);
    await migrateSqlQueue({ url: database.url });
    await database.query('create table payments (n integer)');
    backend = await sql({ url: database.url })(backendContext());
  });
  afterAll(() => backend.close().then(() => database.drop()));

  /** Runs one job, and returns the event of its end and the number of payments. */
  async function run(handler: Handler) {
    await database.query('delete from payments');
    await database.query('delete from kinetis_queue_jobs');
    const app = new WorkerFixture(backend);
    app.handler = handler;
    await app.push('a');
    await app.worker({}, [JobSucceeded, JobFailedPermanently, JobSettlementLost]).processNext(30);
    return [...app.eventNames, (await database.query('select n from payments')).length];
  }

  describe.each(LIBRARIES.filter(({ kinds }) => kinds.includes(kind)))('$name', (library) => {
    let client: Client;
    beforeAll(async () => void (client = await library.open(database, () => undefined)));
    afterAll(() => client.close());

    const pay = (delivery: JobDelivery, beforeCommit?: () => Promise<void>): Promise<void> =>
      client.transaction(async (transaction) => {
        await client.execute(transaction, 'insert into payments values (1)');
        await delivery.complete({ transaction, result: RESULT });
        await beforeCommit?.();
      });

    it('succeeds with the commit, and keeps the result', async () => {
      let body: unknown;
      const outcome = await run(async (delivery) => {
        await pay(delivery);
        body = (await database.query('select body from kinetis_queue_jobs'))[0]?.['body'];
        throw new Error('After the commit.');
      });
      expect(outcome).toEqual(['JobSucceeded', 1]);
      expect(JSON.parse(String(body))).toMatchObject({ completed: { result: RESULT } });
    });

    it('fails after a rollback that the handler hides', async () => {
      const rollBack = () => Promise.reject(new Error('Declined.'));
      const outcome = await run((delivery) => pay(delivery, rollBack).catch(() => undefined));
      expect(outcome).toEqual(['JobFailedPermanently', 0]);
    });

    it('rolls the effect back if another worker has the job', async () => {
      const outcome = await run(async (delivery) => {
        await database.query('update kinetis_queue_jobs set due_at = 0');
        await backend.reserve(['default'], 1);
        await pay(delivery);
      });
      expect(outcome).toEqual(['JobSettlementLost', 0]);
    });
  });
});
