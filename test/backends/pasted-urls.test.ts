// @module-tag no-server
import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { readUrlFlag } from '../../lib/cli/url-flag.js';
import { Variables } from '../../lib/module/configuration/variables.js';
import { environmentFactory } from '../../lib/module/environment-connections.js';
import { QueueConfigurationException } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { testBackendContext } from '../../lib/testing.js';
import type { BackendFactory, LocatedBackend } from '../../lib/contract/index.js';
import { APPLICATION } from '../module/support/environment.js';

const fromVariable = (backend: string, name: string) => (url: string) =>
  environmentFactory(new Variables({ QUEUE_CONNECTION: backend, [name]: url }), APPLICATION);
const fromFlag = (url: string) => environmentFactory(new Variables({}), APPLICATION, readUrlFlag(url, {}));

/** Nothing here connects, because a backend does that on its first use. */
const ENTRIES: [name: string, scheme: string, open: (url: string) => unknown][] = [
  ['sql()', 'postgres', (url) => sql({ url })],
  ['connection.url', 'mysql', (url) => sql({ connection: { driver: 'mysql', url, database: 'shop' } })],
  ['DB_URL', 'postgres', fromVariable('sql', 'DB_URL')],
  ['redis()', 'redis', (url) => redis({ url })],
  ['a cluster node', 'redis', (url) => redis({ cluster: { nodes: [url] } })],
  ['REDIS_URL', 'redis', fromVariable('redis', 'REDIS_URL')],
  ['a BullMQ class', 'redis', (url) => new Queue('mail', { connection: { url } })],
  ['rabbitmq()', 'amqp', (url) => rabbitmq({ url })],
  ['QUEUE_RABBITMQ_URL', 'amqp', fromVariable('rabbitmq', 'QUEUE_RABBITMQ_URL')],
  ['--url', 'redis', fromFlag],
  ['sqs()', 'https', (endpoint) => sqs({ endpoint })],
];

const PASSWORDS = ['47#', '47/', '47?', '47?a=', '47/a?b=', '#', 'a/', 'a@b/', 'a@b#', 'a,b/', '%'];

async function errorOf(open: () => unknown): Promise<string> {
  const opening = (async () => (open() as BackendFactory)(testBackendContext()))();
  await expect(opening).rejects.toThrow(QueueConfigurationException);
  const shown = inspect(await opening.catch((error: unknown) => error));
  expect(shown).not.toContain('hunter2');
  return shown;
}

describe.each(ENTRIES)('the URL in %s', (_name, scheme, open) => {
  it('is rejected if an unencoded password would be misread', async () => {
    for (const start of PASSWORDS) {
      for (const path of ['', '/1']) {
        const url = `${scheme}://app:${start}hunter2@127.0.0.1:1${path}`;
        expect(await errorOf(() => open(url)), url).toContain('encodeURIComponent');
      }
    }
  });

  it('is rejected with the cause if it has the quotes or the comment of an .env file', async () => {
    const url = `${scheme}://app:hunter2@127.0.0.1:1/1`;
    expect(await errorOf(() => open(`"${url}"`))).toContain('quotes');
    expect(await errorOf(() => open(`${url} # staging`))).toContain('comment');
  });
});

it.each(ENTRIES.filter(([, scheme]) => scheme !== 'amqp'))(
  'several hosts in %s get their own error',
  async (_name, scheme, open) => {
    const login = `${scheme}://app:hunter2@`;
    for (const hosts of ['a,b', 'a:1,b:2', `a:1,${login}b:2`])
      expect(await errorOf(() => open(`${login}${hosts}/1`))).toContain('several hosts');
  },
);

it.each<[string, (url: string) => BackendFactory]>([
  ['postgres://app:p%23@127.0.0.1:1/shop', (url) => sql({ url, schema: 'queue' })],
  ['sqlite:queue.db', (url) => sql({ url })],
  ['redis://app:p@ss@127.0.0.1:1/1?connectionName=a@b', (url) => redis({ url })],
  ['amqp://app:p,q@127.0.0.1:1/shop', (url) => rabbitmq({ url })],
  ['http://127.0.0.1:1', (endpoint) => sqs({ endpoint, region: 'eu-central-1' })],
])('%s means the same with spaces and a carriage return around it', async (url, open) => {
  const locationOf = async (text: string) => {
    const backend = await open(text)(testBackendContext());
    onTestFinished(() => backend.close());
    return (backend as LocatedBackend).describeLocation?.();
  };
  expect(await locationOf(` ${url} \r`)).toEqual(await locationOf(url));
});

it.each<[string, (url: string) => unknown]>([
  ['connection.host', (host) => sql({ connection: { driver: 'mysql', host, database: 'shop' } })],
  ['options.host', (host) => redis({ options: { host } })],
  ['the host of a cluster node', (host) => redis({ cluster: { nodes: [{ host }] } })],
  ['the host of a sentinel', (host) => redis({ options: { sentinels: [{ host }], name: 'a' } })],
  ['place of a sentinel', (url) => redis({ options: { sentinels: [url as never], name: 'a' } })],
  ['the host of a BullMQ class', (host) => new Queue('mail', { connection: { host } })],
])('a URL or a carriage return in %s is rejected', async (_name, open) => {
  await errorOf(() => open('redis://app:hunter2@127.0.0.1:1'));
  await errorOf(() => open('127.0.0.1\r'));
});
