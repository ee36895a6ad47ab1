// @module-tag no-server
import { expect, test } from 'vitest';
import type { Finding } from '../../lib/contract/index.js';
import { commandLine } from './support/command-line.js';
import { folderWith, sqliteFactory, OVERRIDE } from './support/config-file.js';
import { sqliteStore } from './support/sqlite-store.js';

/** Findings on a server of which `connect()` warns, and whose diagnosis returns `diagnosis`. */
async function findingsWith(diagnosis: Partial<Finding>, warning: string): Promise<readonly Finding[]> {
  const folder = await folderWith({
    'config.mjs': `
      const open = ${sqliteFactory(await sqliteStore())};
      export default {
        default: async (context) => {
          const connect = async () => context.warn(${JSON.stringify(warning)});
          const diagnose = async () => [${JSON.stringify({ level: 'warning', mend: null, ...diagnosis })}];
          return ${OVERRIDE}(await open(context), { connect, diagnose });
        },
      };`,
  });
  const { out } = await commandLine(['doctor', '--config=config.mjs', '--json'], { folder });
  return (JSON.parse(out) as { findings: Finding[] }).findings;
}

test('a warning that the diagnosis does not cover is reported', async () => {
  const findings = await findingsWith({ topic: 'disk', message: 'it is slow' }, 'own(): memory is full');
  expect(findings.map(({ topic, message }) => `${topic}: ${message}`)).toEqual([
    expect.stringMatching(/^connection: /),
    expect.stringMatching(/^encryption: /),
    expect.stringMatching(/^server: /),
    'disk: it is slow',
    'server: own(): memory is full',
    expect.stringMatching(/^queues: /),
  ]);
});

test('a warning that the diagnosis repeats is reported once', async () => {
  const findings = await findingsWith(
    { topic: 'disk', message: 'it is slow' },
    'own(): it is slow: buy one.',
  );
  expect(findings.filter(({ message }) => message.includes('it is slow'))).toHaveLength(1);
});

test("a backend's own server finding replaces the default one", async () => {
  const findings = await findingsWith({ topic: 'server', message: 'not asked' }, 'x');
  expect(findings.filter(({ topic }) => topic === 'server').map(({ message }) => message)).toEqual([
    'not asked',
    'x',
  ]);
});
