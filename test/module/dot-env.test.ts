// @module-tag no-server
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { QueueConfigurationException } from '../../lib/index.js';
import { inspectEnvironment } from '../../lib/module/configuration/inspect-environment.js';
import { readWorkerEnvironment } from '../../lib/module/configuration/worker-options.js';
import { environmentFactories } from '../../lib/module/environment-connections.js';
import { testBackendContext } from '../../lib/testing.js';
import { folderWith } from '../cli/support/config-file.js';
import { mentions } from '../support/mentions.js';
import { APPLICATION, connectionOf } from './support/environment.js';

test("variables survive Node's own --env-file after a byte order mark, a line of spaces or an indented comment", async () => {
  const cwd = await folderWith({
    '.env':
      '\uFEFFQUEUE_CONNECTION=redis\r\n  \r\nREDIS_URL=redis://cache\r\n  # worker\r\nexport QUEUE_CONCURRENCY=7\r\n',
  });
  const argv = ['--env-file=.env', '--print', 'JSON.stringify(process.env)'];
  const { stdout } = await promisify(execFile)(process.execPath, argv, { cwd, env: {} });
  const environment = JSON.parse(stdout) as Record<string, string>;
  expect(connectionOf(environment)).toMatchObject({ backend: 'redis', options: { url: 'redis://cache' } });
  expect(readWorkerEnvironment(environment)).toEqual({ concurrency: 7 });
  expect(inspectEnvironment(environment, ['default'])).toMatchObject({
    used: ['QUEUE_CONCURRENCY', 'QUEUE_CONNECTION', 'REDIS_URL'],
    warnings: [],
  });
});

test.each([
  ['QUEUE_CONNECTION', {}],
  ['DATABASE_URL', { QUEUE_CONNECTION: 'sql' }],
])(
  'an application whose %s is in an unread .env file gets advice on how to load it',
  async (variable, environment) => {
    const folder = await folderWith({ '.env': 'QUEUE_CONNECTION=sql\nDATABASE_URL=postgres://db/shop' });
    const factories = environmentFactories(environment, { ...APPLICATION, hasMikroOrm: false, folder });
    const opening = factories['default']?.(testBackendContext());
    await expect(opening).rejects.toThrow(QueueConfigurationException);
    await expect(opening).rejects.toThrow(mentions(variable, '--env-file=.env', 'ConfigModule.forRoot()'));
  },
);

test('a connection that falls back to the default server warns about an unread .env file, and does not use it', async () => {
  const folder = await folderWith({ '.env': 'REDIS_URL=redis://cache' });
  expect(connectionOf({ QUEUE_CONNECTION: 'redis' }, 'default', { folder })).toEqual({
    backend: 'redis',
    options: {},
    warnings: [expect.stringMatching(mentions('REDIS_URL', '--env-file=.env'))],
  });
  expect(
    connectionOf({ QUEUE_CONNECTION: 'redis', REDIS_HOST: 'h' }, 'default', { folder }).warnings,
  ).toEqual([]);
});
