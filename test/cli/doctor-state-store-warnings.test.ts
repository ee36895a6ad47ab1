// @module-tag no-server
import { expect, test } from 'vitest';
import { commandLine } from './support/command-line.js';
import { folderWith, sqliteFactory } from './support/config-file.js';
import { sqliteStore } from './support/sqlite-store.js';

test("doctor reports a warning about the options of the state store's connection", async () => {
  const { env } = await sqliteStore();
  const folder = await folderWith({
    'config.mjs': `
      const open = ${sqliteFactory(await sqliteStore())};
      const { sql } = await import(${JSON.stringify(`${process.cwd()}/lib/sql.ts`)});
      export default {
        default: sql({ url: ${JSON.stringify(`sqlite:${env['DB_DATABASE']}`)}, stateStore: 'state' }),
        state: (context) => (context.warn('about the store'), open(context)),
        other: (context) => (context.warn('about another'), open(context)),
      };`,
  });
  const { out } = await commandLine(['doctor', '--config=config.mjs'], { folder });
  expect(out).toContain('about the store');
  expect(out).not.toContain('about another');
});
