// @module-tag no-server
import { execSync } from 'node:child_process';
import { inspect } from 'node:util';
import { describe, expect, test } from 'vitest';
import { defineJob, memory } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { connectionOf } from '../module/support/environment.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { connect, KEY, keyed, NEW_KEY, SECRET } from './support.js';

const Send = defineJob('send', { sensitive: true });

function errorOf(run: () => unknown): Error {
  try {
    run();
  } catch (error) {
    expect(error).toMatchObject({ code: 'QUEUE_CONFIGURATION' });
    return error;
  }
  throw new Error('Nothing was thrown.');
}

async function storedWith(keys: unknown[]) {
  const { queue, admin } = await connect(memory({ encryption: { keys } }));
  return admin.browse.find('default', await queue.push(new Send(SECRET)));
}

describe.each(Object.entries({ memory, sql, redis, rabbitmq, sqs }))('%s()', (_, backend) => {
  test('rejects a first key that is not set, even if another one follows', () => {
    for (const keys of [[], [undefined], [''], [' '], [undefined, KEY], ['', KEY]])
      expect(errorOf(() => backend({ encryption: { keys } })).message).not.toContain(KEY);
  });

  test('rejects an option that was meant as encryption', () => {
    for (const name of ['encrpytion', 'Encryption', 'encrypt', 'encrypted', 'encryptionKeys', 'encription'])
      expect(errorOf(() => backend({ [name]: { keys: [KEY] } })).message).toContain(name);
  });
});

test('a custom backend cannot misspell the option either', async () => {
  const { jobs } = await memoryServers();
  const connecting = connect(() => wrap(jobs, { featureOptions: { encrypt: { keys: [KEY] } } }));
  await expect(connecting).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
});

test.each([
  ['a key of 16 bytes', (key) => ({ keys: [key] }), Buffer.alloc(16, 7).toString('base64')],
  ['a key in hexadecimal digits', (key) => ({ keys: [key] }), Buffer.alloc(32, 7).toString('hex')],
  ['a wrong later key', (key) => ({ keys: [KEY, key] }), 'a password of thirty-two letters'],
  ['two keys in one string', (key) => ({ keys: [`${key},${key}`] }), KEY],
  ['a buffer', (key) => ({ keys: [Buffer.from(key, 'base64')] }), KEY],
  ['a key without a list', (key) => ({ keys: key }), KEY],
  ['a key under another name', (key) => ({ key }), KEY],
  ['a list without an object', (key) => [key], KEY],
  ['a key in place of a flag', (key) => ({ keys: [KEY], decryptOnly: key }), NEW_KEY],
  ['only a key', (key) => key, KEY],
])('%s is rejected, and the error does not show it', (_, optionOf, key) => {
  expect(inspect(errorOf(() => memory({ encryption: optionOf(key) })))).not.toContain(key.slice(0, 20));
});

test('the error for a wrong key has a command that makes a right one', async () => {
  const [command] = /node -p .*$/.exec(errorOf(() => memory(keyed('short'))).message);
  // The line break at its end is accepted, as in a key from a file.
  expect((await storedWith([execSync(command).toString()])).body).not.toContain(SECRET);
});

test('later keys may be undefined or empty', async () => {
  const { body, job } = await storedWith([KEY, undefined, '', NEW_KEY]);
  expect(body).not.toContain(SECRET);
  expect(job.args).toEqual({ data: SECRET });
});

test('logging the application shows no key', async () => {
  const app = await connect(memory(keyed(KEY)));
  const { backend } = app.queue.connection;
  expect(inspect(app, { depth: 12 }) + JSON.stringify(backend.featureOptions)).not.toContain(KEY);
});

describe('QUEUE_ENCRYPTION_KEYS', () => {
  const BASE = { QUEUE_CONNECTION: 'memory', QUEUE_LEDGER_CONNECTION: 'memory' };
  const keysOf = (variables, name?, reader?) =>
    connectionOf({ ...BASE, ...variables }, name, reader).options.encryption?.keys;

  test('lists the keys, and a named connection inherits them unless it has its own', () => {
    const shared = { QUEUE_ENCRYPTION_KEYS: `${KEY}, ${NEW_KEY},` };
    expect([keysOf(shared), keysOf(shared, 'ledger')]).toEqual([
      [KEY, NEW_KEY],
      [KEY, NEW_KEY],
    ]);
    expect(keysOf({ ...shared, QUEUE_LEDGER_ENCRYPTION_KEYS: NEW_KEY }, 'ledger')).toEqual([NEW_KEY]);
    expect(keysOf({ ...shared, QUEUE_LEDGER_ENCRYPTION_KEYS: 'false' }, 'ledger')).toBeUndefined();
    expect(keysOf({ QUEUE_A_ENCRYPTION_KEYS: KEY })).toBeUndefined();
  });

  test('QUEUE_ENCRYPTION_DECRYPT_ONLY goes with the keys, and needs them', () => {
    const stopping = { ...BASE, QUEUE_ENCRYPTION_KEYS: KEY, QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' };
    const ofLedger = (variables) => connectionOf({ ...stopping, ...variables }, 'ledger').options.encryption;
    expect(ofLedger({})).toEqual({ keys: [KEY], decryptOnly: true });
    expect(ofLedger({ QUEUE_LEDGER_ENCRYPTION_DECRYPT_ONLY: 'false' })).toEqual({ keys: [KEY] });
    expect(ofLedger({ QUEUE_LEDGER_ENCRYPTION_KEYS: NEW_KEY })).toEqual({ keys: [NEW_KEY] });
    const { message } = errorOf(() => keysOf({ QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' }));
    expect(message).toContain('QUEUE_ENCRYPTION_KEYS');
    expect(keysOf({ QUEUE_ENCRYPTION_DECRYPT_ONLY: 'false' })).toBeUndefined();
  });

  test.each(['', ' ', `,${KEY}`, KEY.slice(4), 'true'])(
    'is rejected if its first key is missing or wrong (%#)',
    (text) => {
      const { message } = errorOf(() => keysOf({ QUEUE_ENCRYPTION_KEYS: text }));
      expect(message).toContain('QUEUE_ENCRYPTION_KEYS');
      expect(message).not.toContain(KEY.slice(4, 24));
    },
  );

  test.each([
    'QUEUE_ENCRYPTION_KEY',
    'QUEUE_ENCRYPTON_KEYS',
    'QUEUE_ENCRYPTION',
    'QUEUE_LEDGER_ENCRYPTION_KEY',
  ])('%s fails the boot, unless the right variable decides', (name) => {
    expect(errorOf(() => keysOf({ [name]: KEY }, 'ledger')).message).toContain(name);
    expect(keysOf({ [name]: KEY, QUEUE_ENCRYPTION_KEYS: 'false' }, 'ledger')).toBeUndefined();
    expect(keysOf({ [name]: KEY }, 'ledger', { isCli: true })).toBeUndefined();
  });
});
