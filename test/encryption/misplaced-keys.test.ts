// @module-tag no-server
import { inspect } from 'node:util';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connectQueue, KinetisQueueModule, memory } from '../../lib/index.js';
import { sql } from '../../lib/sql.js';
import { commandLine } from '../cli/support/command-line.js';
import { sqliteStore } from '../cli/support/sqlite-store.js';
import { decrypting, KEY, keyed, NEW_KEY } from './support.js';

const db = (options = {}) => sql({ url: 'sqlite::memory:', ...options });
const STORE = { stateStore: 'db' };
const VARIABLES = {
  QUEUE_CONNECTIONS: 'default,db',
  QUEUE_CONNECTION: 'memory',
  QUEUE_STATE_STORE: 'db',
  QUEUE_DB_CONNECTION: 'memory',
  QUEUE_DB_ENCRYPTION_KEYS: KEY,
};

async function open(connections, variables = {}): Promise<void> {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  // Only an application reads its connections from variables.
  if (connections !== undefined) return (await connectQueue(connections, { logger: false })).close();
  await (await Test.createTestingModule({ imports: [KinetisQueueModule.forRoot()] }).compile()).close();
}

test.each([
  ['the state store', { default: memory(STORE), db: db(keyed(KEY)) }, {}, '`encryption`'],
  ['the outbox', { default: memory({ outbox: 'db' }), db: db(keyed(KEY)) }, {}, '`encryption`'],
  [
    'a default connection that is a store',
    { default: db(keyed(KEY)), b: memory({ stateStore: 'default' }) },
    {},
    '"b"',
  ],
  ['the variable of the state store', undefined, VARIABLES, 'Set QUEUE_ENCRYPTION_KEYS'],
])(
  'a key only on %s is rejected, and the error says where it belongs',
  async (_, connections, variables, place) => {
    const error = await open(connections, variables).catch((thrown) => thrown);
    expect(error).toMatchObject({ code: 'QUEUE_CONFIGURATION', message: expect.stringContaining(place) });
    expect(inspect(error)).not.toContain(KEY);
  },
);

test.each([
  ['has another key', { default: memory({ ...STORE, ...keyed(NEW_KEY) }), db: db(keyed(KEY)) }, {}],
  ['only decrypts', { default: memory({ ...STORE, ...decrypting(KEY) }), db: db(keyed(KEY)) }, {}],
  ['has a store that only decrypts', { default: memory(STORE), db: db(decrypting(KEY)) }, {}],
  ['does not use the other one', { default: memory(), db: db(keyed(KEY)) }, {}],
  ['is left unencrypted on purpose', undefined, { ...VARIABLES, QUEUE_ENCRYPTION_KEYS: 'false' }],
])('a connection that %s is accepted', async (_, connections, variables) => {
  await expect(open(connections, variables)).resolves.toBeUndefined();
});

test('the CLI still works with such connections', async () => {
  const [jobs, store] = [await sqliteStore(), await sqliteStore('db')];
  const env = { ...VARIABLES, ...jobs.env, ...store.env };
  expect(await commandLine(['stats'], { env })).toMatchObject({ code: 0 });
});

test('a state store cannot be given as a backend or as options with a key', () => {
  for (const stateStore of [db(keyed(KEY)), keyed(KEY)]) {
    const rejection = { code: 'QUEUE_CONFIGURATION', message: expect.not.stringContaining(KEY) };
    expect(() => memory({ stateStore })).toThrow(expect.objectContaining(rejection));
  }
});
