import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/postgres-js';
import postgres from 'postgres';
import { expect, it, onTestFinished } from 'vitest';
import { shop } from '../../features/steps/support.js';
import { createDatabase, isAvailable } from './databases.js';

it.runIf(isAvailable('postgresql'))('a step can return the rows of postgres.js', async () => {
  const database = await createDatabase('postgresql');
  const db = postgres(database.url);
  onTestFinished(() => db.end().then(database.drop));
  const site = await shop();
  const job = await site.begin(async (steps) => [
    await steps.run('create', () => db`create table ledger (n int)`),
    await steps.run('insert', () => db`insert into ledger values (7) returning n`),
    await steps.run('select', () => drizzle(db).execute(sql`select n from ledger`)),
  ]);
  expect(await job.result()).toStrictEqual([[], [{ n: 7 }], [{ n: 7 }]]);
});
