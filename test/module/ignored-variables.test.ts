// @module-tag no-server
import { inspect } from 'node:util';
import { SQSClient } from '@aws-sdk/client-sqs';
import { Test } from '@nestjs/testing';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import type { BackendFactory } from '../../lib/contract/index.js';
import { connectQueue, KinetisQueueModule, memory, sync } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { recordQueues } from '../../lib/testing.js';
import { commandLine } from '../cli/support/command-line.js';
import { folderWith, sqliteFactory } from '../cli/support/config-file.js';
import { sqliteStore } from '../cli/support/sqlite-store.js';
import { decrypting, KEY, keyed, NEW_KEY } from '../encryption/support.js';
import { boot } from './support/boot.js';

type Connections = BackendFactory | { default: BackendFactory; [name: string]: BackendFactory };
type Case = [variables: Record<string, string>, connections: Connections];

// No case connects to these servers.
const db = (options = {}) => sql({ url: 'sqlite::memory:', ...options });
const cache = (options = {}) => redis({ url: 'redis://127.0.0.1:1', ...options });
const broker = (options = {}) => rabbitmq({ url: 'amqp://127.0.0.1:1/shop', ...options });
const AWS = { region: 'eu-west-1', endpoint: 'http://127.0.0.1:1' };
const aws = (options = {}) => sqs({ ...AWS, ...options });

function setVariables(variables: Record<string, string>): void {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
}

afterEach(() => void vi.unstubAllEnvs());

describe('with connections in code', () => {
  test.each<Case>([
    [{ QUEUE_ENCRYPTION_KEYS: KEY }, db()],
    [{ QUEUE_ENCRYPTION_KEYS: 'hunter2' }, broker()],
    [{ QUEUE_ENCRYPTION_KEYS: KEY }, db(keyed(NEW_KEY))],
    [{ QUEUE_ENCRYPTION_KEYS: `${NEW_KEY},${KEY}` }, db(keyed(KEY, NEW_KEY))],
    [{ QUEUE_ENCRYPTION_KEYS: `${NEW_KEY},${KEY}` }, db(keyed(NEW_KEY))],
    [{ QUEUE_ENCRYPTION_KEYS: KEY }, { default: db(keyed(KEY)), ledger: cache() }],
    [{ QUEUE_BIG_LEDGER_ENCRYPTION_KEYS: KEY }, { default: memory(), 'big-ledger': db() }],
    [{ QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' }, db(keyed(KEY))],
    [{ QUEUE_ENCRYPTION_DECRYPT_ONLY: 'false' }, db(decrypting(KEY))],
    [{ QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' }, { default: db(decrypting(KEY)), ledger: db(keyed(KEY)) }],
    [{ QUEUE_PREFIX: 'staging_' }, db()],
    [{ QUEUE_INBOX: 'true' }, db()],
    [{ QUEUE_LIMITS: '{"mail":{"concurrency":1}}' }, cache()],
    [{ QUEUE_PREFIX: 'queue' }, cache()],
    [{ QUEUE_PREFIX: 'prod' }, cache({ prefix: 'preprod' })],
    [{ QUEUE_PREFIX: 'staging' }, broker()],
    [{ QUEUE_PREFIX: 'staging' }, aws()],
    [{ QUEUE_PREFIX: 'staging' }, { default: cache({ prefix: 'staging' }), ledger: cache() }],
    [{ QUEUE_LEDGER_PREFIX: 'staging_' }, { default: db(), ledger: db({ tablePrefix: 'live_' }) }],
    [{ QUEUE_STORED_NAME: 'staging' }, db()],
    [{ QUEUE_RABBITMQ_QUEUE_PREFIX: 'staging-' }, broker()],
    [{ QUEUE_RABBITMQ_URL: 'amqp://app:hunter2@127.0.0.1:1/staging' }, broker()],
    [{ QUEUE_RABBITMQ_URL: 'amqps://app:hunter2@127.0.0.1:1/shop' }, broker()],
    [{ QUEUE_SQS_QUEUE_PREFIX: 'staging-' }, aws({ queuePrefix: 'live-' })],
    [{ QUEUE_SQS_ACCOUNT_ID: '123456789012' }, aws()],
    [{ QUEUE_SQS_REGION: 'us-east-1' }, sqs({ client: new SQSClient(AWS) })],
    [{ QUEUE_SQS_ENDPOINT: 'http://127.0.0.1:2' }, aws()],
  ])('a variable that differs from the code is rejected: %o (%#)', async (variables, connections) => {
    setVariables(variables);
    const error: unknown = await connectQueue(connections).catch((thrown: unknown) => thrown);
    const message = expect.stringContaining(Object.keys(variables).join());
    expect(error).toMatchObject({ code: 'QUEUE_CONFIGURATION', message });
    for (const secret of [KEY, NEW_KEY, 'hunter2']) expect(inspect(error)).not.toContain(secret);
  });

  test.each<Case>([
    [{ QUEUE_ENCRYPTION_KEYS: `${NEW_KEY}, ${KEY},\r` }, db(keyed(NEW_KEY, KEY))],
    [{ QUEUE_ENCRYPTION_KEYS: JSON.stringify([NEW_KEY]) }, db(keyed(NEW_KEY, KEY))],
    [{ QUEUE_ENCRYPTION_KEYS: 'false', QUEUE_PREFIX: '' }, db()],
    [
      { QUEUE_ENCRYPTION_KEYS: KEY, QUEUE_PREFIX: 'staging' },
      { default: memory(), inline: sync() },
    ],
    [{ QUEUE_ENCRYPTION_KEYS: KEY }, { default: db(keyed(KEY)), ledger: db(keyed(NEW_KEY)) }],
    [{ QUEUE_ENCRYPTION_KEYS: KEY }, { default: broker({ ...keyed(KEY), outbox: 'db' }), db: db() }],
    [
      { QUEUE_ENCRYPTION_KEYS: KEY, QUEUE_B_ENCRYPTION_KEYS: 'false' },
      { default: db(keyed(KEY)), b: db() },
    ],
    [{ QUEUE_ENCRYPTION_KEYS: KEY, QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' }, db(decrypting(KEY))],
    [
      { QUEUE_ENCRYPTION_DECRYPT_ONLY: 'true' },
      { default: db(decrypting(KEY)), a: db(keyed(NEW_KEY)), b: db() },
    ],
    [{ QUEUE_PREFIX: 'kinetis_queue_' }, db()],
    [{ QUEUE_PREFIX: 'staging' }, db({ tablePrefix: 'shop_staging_' })],
    [{ QUEUE_PREFIX: 'staging' }, { default: cache({ prefix: 'staging' }), b: cache({ prefix: 'partner' }) }],
    [{ QUEUE_PREFIX: 'staging-' }, { default: db(), events: aws({ queuePrefix: 'staging-' }) }],
    [{ QUEUE_PREFIX: 'a', QUEUE_RABBITMQ_QUEUE_PREFIX: 'b-' }, broker({ queuePrefix: 'b-' })],
    [{ QUEUE_STORED_NAME: 'default' }, { default: db(), ledger: db() }],
    [{ QUEUE_RABBITMQ_URL: 'amqp://app:hunter2@127.0.0.1:1/shop?heartbeat=5' }, broker()],
    [{ QUEUE_SQS_REGION: AWS.region, QUEUE_SQS_ENDPOINT: AWS.endpoint }, sqs({ client: new SQSClient(AWS) })],
    [{ QUEUE_SQS_REGION: 'us-east-1', QUEUE_LEASE_SECONDS: '5', REDIS_URL: 'redis://other' }, cache()],
  ])('a variable that agrees or does no harm is accepted: %o (%#)', async (variables, connections) => {
    setVariables(variables);
    await expect(
      connectQueue(connections, { logger: false }).then(({ close }) => close()),
    ).resolves.toBeUndefined();
  });

  test('the boot of an application fails too, but not under recordQueues()', async () => {
    setVariables({ QUEUE_ENCRYPTION_KEYS: KEY, QUEUE_PREFIX: 'staging_' });
    const connections = { default: db() };
    await expect(boot([], { connections })).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
    const builder = Test.createTestingModule({ imports: [KinetisQueueModule.forRoot({ connections })] });
    recordQueues(builder);
    await (await (await builder.compile()).init()).close();
  });

  test('a command fails too, unless its connections file passes the variable to some connection', async () => {
    const store = await sqliteStore();
    const plain = sqliteFactory(store);
    const events = `async (context) => (await import('${process.cwd()}/lib/rabbitmq.ts')).rabbitmq({ queuePrefix: 'staging' })(context)`;
    const folder = await folderWith({
      'ignores.mjs': `export default { default: ${plain} };`,
      'passes.mjs': `export default { default: ${plain}, events: ${events} };`,
    });
    const run = (file: string) =>
      commandLine(['stats', `--config=${file}`], { env: { QUEUE_PREFIX: 'staging' }, folder });
    expect(await run('ignores.mjs')).toMatchObject({
      code: 64,
      err: expect.stringContaining('QUEUE_PREFIX'),
    });
    expect((await run('passes.mjs')).code).toBe(0);
  });

  test('a BullMQ class may have its own use for QUEUE_PREFIX', async () => {
    const { env } = await sqliteStore();
    setVariables({ QUEUE_PREFIX: 'staging' });
    const connection = sql({ url: `sqlite:${env['DB_DATABASE']}` });
    const queue = new Queue('mail', { connection, prefix: 'staging' });
    expect((await queue.add('welcome', {}).finally(() => queue.close())).name).toBe('welcome');
  });
});
