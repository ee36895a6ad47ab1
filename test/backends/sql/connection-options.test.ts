// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { QueueConfigurationException } from '../../../lib/contract/index.js';
import { migrateSqlQueue, sql, type SqlConnectionOptions } from '../../../lib/sql.js';
import { mentions } from '../../support/mentions.js';

const secret = 'pass-word';

const refused: readonly (readonly [options: object, option: string])[] = [
  [{ driver: 'oracle' }, 'driver'],
  [{ driver: 'sqlite', file: '' }, 'file'],
  [{ driver: 'sqlite', file: `postgresql://a:${secret}@h/d` }, 'file'],
  [{ driver: 'postgresql' }, 'database'],
  [{ driver: 'postgresql', url: `postgres://a:${secret}@h` }, 'database'],
  [{ driver: 'postgresql', url: secret }, 'url'],
  [{ driver: 'postgresql', url: `mysql://a:${secret}@h/d` }, 'url'],
  [{ driver: 'mysql', url: `${secret}:a@h/d` }, 'url'],
  [{ driver: 'mariadb', database: 'd', password: [secret] }, 'password'],
  [{ driver: 'mariadb', database: 'd', port: 0 }, 'port'],
  [{ driver: 'mariadb', database: 'd', ssl: 'yes' }, 'ssl'],
];

describe('a connection of the sql backend', () => {
  it.each(refused)('%j is refused for its %s, and no secret is shown', (connection, option) => {
    const make = () => sql({ connection: connection as SqlConnectionOptions });
    expect(make).toThrow(QueueConfigurationException);
    expect(make).toThrow(`connection.${option}`);
    expect(make).not.toThrow(secret);
  });

  it.each<SqlConnectionOptions>([
    { driver: 'postgresql', url: 'postgres://h/d' },
    { driver: 'postgresql', url: 'postgresql://h', database: 'd' },
    { driver: 'mariadb', url: 'mysql://h/d' },
    { driver: 'mariadb', url: 'mariadb://h/d', ssl: true },
    { driver: 'mysql', host: 'h', port: 3307, user: 'u', password: 'p', database: 'd', ssl: { ca: 'x' } },
  ])('%j is taken', (connection) => {
    expect(sql({ connection })).toBeTypeOf('function');
  });
});

describe('an unknown option', () => {
  const memory = { driver: 'sqlite', file: ':memory:' } as const;

  it.each<[object, string[]]>([
    [{ connection: memory, prefix: 'a_' }, ['prefix', 'tablePrefix']],
    [{ connection: memory, failedJobs: { maxAge: 1 } }, ['failedJobs.maxAge', 'maxAgeSeconds']],
    [{ connection: { ...memory, password: secret } }, ['connection.password']],
    [
      { connection: { driver: 'mysql', database: 'd', username: secret, ssl: { ca: 'x' } } },
      ['connection.username'],
    ],
  ])('of sql(%j) is rejected without its value', (options, facts) => {
    expect(() => sql(options)).toThrow(mentions(...facts));
    expect(() => sql(options)).not.toThrow(secret);
  });

  it('of migrateSqlQueue() is rejected, unless sql() knows it', async () => {
    await expect(migrateSqlQueue(memory, { prefix: 'a_' })).rejects.toThrow(
      mentions('prefix', 'tablePrefix'),
    );
    expect(await migrateSqlQueue(memory, { leaseSeconds: 5 })).toBeGreaterThan(0);
  });
});
