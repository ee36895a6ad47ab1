// @module-tag no-server
import { expect, test } from 'vitest';
import { mentions } from '../support/mentions.js';
import { commandLine } from './support/command-line.js';
import { folderWith, sqliteFactory, OVERRIDE } from './support/config-file.js';
import { sqliteStore } from './support/sqlite-store.js';

test('a custom backend can be diagnosed and migrated', async () => {
  const folder = await folderWith({
    'config.mjs': `
      const open = ${sqliteFactory(await sqliteStore())};
      const finding = { topic: 'disk', level: 'problem', message: 'it is full', mend: 'make room' };
      let version = 1;
      export default {
        default: async (context) => ${OVERRIDE}(await open(context), {
          driver: 'own',
          diagnose: async () => [finding],
          schemaState: async () => ({ present: version, needed: 2, statements: ['alter it'] }),
          migrate: async () => (version = 2),
        }),
      };`,
  });
  const run = async (...argv: string[]) => {
    const { code, out } = await commandLine([...argv, '--config=config.mjs'], { folder });
    return { code, out };
  };
  const sick = await run('doctor', '--json');
  expect(sick.code).toBe(1);
  expect(JSON.parse(sick.out)).toMatchObject({
    findings: [
      { topic: 'connection' },
      { topic: 'encryption' },
      { topic: 'server' },
      { topic: 'disk', mend: 'make room' },
      { topic: 'queues' },
    ],
  });
  expect(await run('migrate', '--check')).toMatchObject({ code: 1 });
  expect(await run('migrate', '--sql')).toEqual({ code: 0, out: 'alter it;\n\n' });
  expect(await run('migrate')).toEqual({
    code: 0,
    out: expect.stringMatching(mentions(1, 2)),
  });
  expect(await run('migrate', '--check')).toMatchObject({ code: 0 });
});

test('doctor reports the startup warnings of a backend without diagnose()', async () => {
  const folder = await folderWith({
    'config.mjs': `
      const open = ${sqliteFactory(await sqliteStore())};
      export default {
        default: async (context) => {
          const backend = await open(context);
          const connect = async () => context.warn('the disk is nearly full');
          return ${OVERRIDE}(backend, { connect, diagnose: undefined });
        },
      };`,
  });
  const { code, out } = await commandLine(['doctor', '--config=config.mjs'], { folder });
  expect(code).toBe(0);
  expect(out).toMatch(/^warning +server +the disk is nearly full$/m);
});
