// @module-tag no-server
import { describe, expect, it } from 'vitest';
import type { ReservedItem } from '../../../lib/contract/index.js';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import { waitFor } from '../../support/eventually.js';
import { migrated, newJob } from '../../support/sql/files.js';

async function one(backend: SqlBackend): Promise<ReservedItem> {
  const [item] = await backend.reserve(['mail'], 1);
  if (item === undefined) throw new Error('expected a job to be ready');
  return item;
}

describe('the sql backend on SQLite', () => {
  it.each([
    ['a NUL', 'a\0b'],
    ['quotes and placeholders', `'"\`?:name$1@x`],
    ['the marker of encoded bodies', 'base64:YWJj'],
    ['200 KB', 'ü'.repeat(100_000)],
    ['nothing', ''],
  ])('keeps a body with %s as it is', async (_, body) => {
    const { backend } = await migrated();
    await backend.store([newJob({ body })]);
    expect((await one(backend)).body).toBe(body);
  });

  it('hands out bytes that are no text as bytes', async () => {
    const { backend, orm } = await migrated();
    await backend.store([newJob()]);
    await orm.em.getConnection().execute("update kinetis_queue_jobs set body = 'base64:/w=='");
    expect((await one(backend)).body).toEqual(Buffer.from([0xff]));
  });

  // The conformance suite moves the stored times instead of waiting, so it never reads the real clock.
  it('keeps a delay as a floor', async () => {
    const { backend } = await migrated();
    const before = Date.now();
    await backend.store([newJob({ delaySeconds: 0.2 })]);
    await waitFor('the delayed job', async () => (await backend.reserve(['mail'], 1))[0]);
    expect(Date.now() - before).toBeGreaterThanOrEqual(200);
  });
});
