// @module-tag no-server
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Pool } from 'pg';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { sqlSettings } from '../../../lib/backends/sql/sql.options.js';
import { QueueConfigurationException } from '../../../lib/contract/index.js';
import { migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { mentions } from '../../support/mentions.js';
import { newJob, openBackend, temporaryFile } from '../../support/sql/files.js';

function serverOf(options: SqlOptions) {
  const { source, warnings } = sqlSettings(options);
  if (source.kind !== 'server') throw new Error(`The source is a ${source.kind}.`);
  return { ...source.server, warnings };
}

const UNVERIFIED = { rejectUnauthorized: false };
const VERIFIED = { host: 'h' };

describe('the URL of a server', () => {
  it.each([
    [
      'postgres://u%40x:p%23%2F@h:1/d%20b',
      { driver: 'postgresql', user: 'u@x', password: 'p#/', port: 1, database: 'd b' },
    ],
    ['postgresql://u:p@ss@[::1]/d', { driver: 'postgresql', password: 'p@ss', host: '::1' }],
    ['postgresql://%2Frun%2Fpg/d', { host: '/run/pg' }],
    [
      'postgresql://u:p@/d?host=/cloudsql/a:b&sslmode=require',
      { user: 'u', host: '/cloudsql/a:b', tls: [undefined] },
    ],
    ['postgresql://h/d?user=a@b&password=c/d&port=2', { user: 'a@b', password: 'c/d', port: 2 }],
    ['postgresql://h/d?application_name=shop', { applicationName: 'shop' }],
    ['mysql://localhost/d?socket=/run/my.sock', { driver: 'mysql', host: '/run/my.sock' }],
    ['mysql://localhost/d?socket=(/run/my.sock)', { host: '/run/my.sock', warnings: [] }],
    ['mysql://localhost/d?socket=%28%2Frun%2Fmy.sock%29', { host: '/run/my.sock' }],
    ['mysql://localhost/d?socket=(./my.sock)', { host: resolve('my.sock') }],
    ['postgresql://h/d?channel_binding=prefer', { channelBinding: 'prefer', warnings: [] }],
    ['mariadb://h/d', { driver: 'mariadb' }],
  ])('%s', (url, parts) => {
    expect(serverOf({ url })).toMatchObject(parts);
  });

  it.each([
    ['postgres', '', [undefined]],
    ['postgres', 'sslmode=disable', [false]],
    ['postgres', 'sslmode=allow', [false, UNVERIFIED]],
    ['postgres', 'sslmode=prefer', [UNVERIFIED, false]],
    ['postgres', 'sslmode=require', [UNVERIFIED]],
    ['postgres', 'sslmode=no-verify', [UNVERIFIED]],
    ['postgres', 'sslmode=verify-full', [VERIFIED]],
    ['postgres', 'sslrootcert=system', [VERIFIED]],
    ['postgres', 'ssl=true', [VERIFIED]],
    ['postgres', 'requiressl=1', [UNVERIFIED]],
    ['postgres', 'channel_binding=require', [UNVERIFIED]],
    ['postgres', 'channel_binding=require&sslmode=allow', [UNVERIFIED]],
    ['postgres', 'channel_binding=require&sslmode=verify-full', [VERIFIED]],
    ['mysql', 'ssl-mode=DISABLED', [false]],
    ['mysql', 'ssl-mode=PREFERRED', [UNVERIFIED, false]],
    ['mysql', 'sslMode=REQUIRED', [UNVERIFIED]],
    ['mysql', 'ssl_mode=VERIFY_IDENTITY', [VERIFIED]],
    ['mysql', 'sslaccept=strict', [VERIFIED]],
    ['mysql', 'sslaccept=accept_invalid_certs', [UNVERIFIED]],
    ['mysql', 'useSSL=true&verifyServerCertificate=false', [UNVERIFIED]],
    ['mysql', 'useSSL=true&verifyServerCertificate=true', [VERIFIED]],
    ['mysql', 'tls=skip-verify', [UNVERIFIED]],
    ['mysql', 'ssl={"rejectUnauthorized":true}', [{ rejectUnauthorized: true }]],
  ])('%s://h/d?%s tries %j', (scheme, query, tls) => {
    const server = serverOf({ url: `${scheme}://h/d?${query}` });
    expect(server.tls).toEqual(tls);
    expect(server.warnings).toEqual([]);
  });

  it("takes Prisma's sslcert without a key as the CA", async () => {
    const file = await temporaryFile();
    await writeFile(file, 'CA');
    expect(serverOf({ url: `mysql://h/d?sslcert=${file}` }).tls).toEqual([{ ca: 'CA', host: 'h' }]);
  });

  it("finds Prisma's sslcert and sslidentity in its folder", async () => {
    const [project, cwd] = [dirname(await temporaryFile()), process.cwd()];
    await mkdir(join(project, 'prisma'));
    await writeFile(join(project, 'prisma/ca.pem'), 'CA');
    await writeFile(join(project, 'prisma/me.p12'), 'ME');
    process.chdir(project);
    onTestFinished(() => process.chdir(cwd));
    const query = 'sslcert=ca.pem&sslidentity=me.p12&sslpassword=p';
    expect(serverOf({ url: `postgres://h/d?${query}` })).toMatchObject({
      tls: [{ ca: 'CA', pfx: Buffer.from('ME'), passphrase: 'p' }],
      warnings: [],
    });
    expect(serverOf({ url: `mysql://h/d?${query}` }).warnings.join()).toContain('"sslidentity"');
  });

  it.each<[SqlOptions, string[], object]>([
    [
      { url: 'postgres://h/d?connection_limit=secret&pool-timeout=1' },
      ['connection_limit', 'pool-timeout'],
      {},
    ],
    [{ url: 'mysql://h/d?options=secret&pgbouncer=true' }, ['options', 'pgbouncer'], {}],
    [
      { url: 'mysql://h/d?useSSL=false&verifyServerCertificate=true' },
      ['verifyServerCertificate'],
      { tls: [false] },
    ],
    [{ url: 'postgres://h/d?schema=a;secret' }, ['schema'], { schema: undefined }],
    [{ url: 'postgres://h/d?schema=a', schema: 'b' }, ['schema'], { schema: undefined }],
    [{ url: 'postgres://h/d?sslmode=require', ssl: true }, ['sslmode'], { tls: [true] }],
    [{ url: 'postgres://h/d?sslmode=require&sslcrl=secret' }, ['sslcrl'], {}],
    [
      {
        connection: {
          driver: 'postgresql',
          url: 'postgres://u@h/d?host=secret&sslrootcert=missing',
          ssl: true,
        },
      },
      ['host', 'sslrootcert'],
      { host: 'h', tls: [true] },
    ],
  ])('%j warns about %j, without their values', (options, names, parts) => {
    const { warnings, ...server } = serverOf(options);
    expect(warnings).toEqual(names.map((name) => expect.stringContaining(`"${name}"`)));
    expect(warnings.join()).not.toContain('secret');
    expect(server).toMatchObject(parts);
  });

  it('turns prepared statements off with pgbouncer=true, unless the option is set', () => {
    const url = 'postgres://h/d?pgbouncer=true';
    expect(sqlSettings({ url })).toMatchObject({ prepareStatements: false, warnings: [] });
    expect(sqlSettings({ url, prepareStatements: true }).prepareStatements).toBe(true);
  });

  it('has the defaults of version 0.1.0 for a connection without a URL', () => {
    const server = serverOf({ connection: { driver: 'postgresql', database: 'd' } });
    expect(server).toMatchObject({ host: '127.0.0.1', port: 5432, user: 'postgres' });
  });
});

describe('an invalid source', () => {
  it.each<[object, string]>([
    [{ url: undefined }, 'url'],
    [{ url: '' }, 'url'],
    [{ pool: undefined }, 'pool'],
    [{ pool: 'secret' }, 'pool'],
    [{ url: 'postgres://h/d', contextName: 'a' }, 'contextName'],
    [{ url: 'secret' }, 'url'],
    [{ url: 'secret:a@h/d' }, 'postgresql://'],
    [{ url: 'postgres://u:secret@h' }, 'database'],
    [{ url: 'sqlite:' }, 'file'],
    [{ url: 'postgres://h/d?sslmode=secret' }, 'verify-full'],
    [{ url: 'postgres://h/d?channel_binding=secret' }, 'channel_binding'],
    [{ url: 'postgres://h/d?sslmode=verify-ca' }, 'sslrootcert'],
    [{ url: 'postgres://h/d?sslmode=require&sslrootcert=missing.pem' }, 'missing.pem'],
    [{ url: 'postgres://h/d?sslnegotiation=direct' }, 'sslmode'],
    ...[
      'a#secret',
      'a/secret',
      'a?secret',
      '1#secret',
      '1/secret',
      '1?secret',
      '1?a=secret',
      'a@b/secret',
      '%secret',
    ].map((password): [object, string] => [
      { url: `postgres://u:${password}@h:5432/d` },
      'encodeURIComponent',
    ]),
  ])('%j throws an error that mentions %s and no secret', (options, fact) => {
    expect(() => sql(options)).toThrow(QueueConfigurationException);
    expect(() => sql(options)).toThrow(mentions(fact));
    expect(() => sql(options)).not.toThrow('secret');
  });
});

describe('the URL of a file', () => {
  it.each([
    ['sqlite:queue.db', 'queue.db'],
    ['sqlite://./a%20b.db', './a b.db'],
    ['sqlite:///data/queue.db', '/data/queue.db'],
    ['sqlite::memory:', ':memory:'],
    ['file:./dev.db', './dev.db'],
  ])('%s is %s', (url, file) => {
    expect(sqlSettings({ url })).toMatchObject({ source: { kind: 'file', file }, warnings: [] });
  });

  it('warns about each parameter', () => {
    expect(sqlSettings({ url: 'file:dev.db?mode=ro' }).warnings).toEqual([expect.stringContaining('"mode"')]);
  });

  it('names the same file as the connection option', async () => {
    const file = await temporaryFile();
    await migrateSqlQueue({ url: pathToFileURL(file).href });
    await (await openBackend({ url: `sqlite:${file}` })).store([newJob()]);
    const backend = await openBackend({ connection: { driver: 'sqlite', file } });
    expect((await backend.count('mail')).ready).toBe(1);
  });
});

describe('PGSSLMODE=verify-full', () => {
  beforeEach(() => void vi.stubEnv('PGSSLMODE', 'verify-full'));
  afterEach(() => void vi.unstubAllEnvs());

  it.each(['disable', 'allow', 'prefer', 'require'])('rejects a URL with sslmode=%s', (mode) => {
    const url = `postgresql://h/d?sslmode=${mode}`;
    expect(() => sql({ url })).toThrow(QueueConfigurationException);
    expect(() => sql({ connection: { driver: 'postgresql', url } })).toThrow('PGSSLMODE');
  });

  it('accepts the same mode or none, yields to the ssl option, and does not concern MySQL', () => {
    expect(serverOf({ url: 'postgresql://h/d?sslmode=verify-full' }).tls).toEqual([VERIFIED]);
    expect(serverOf({ url: 'postgresql://h/d' }).tls).toEqual([undefined]);
    expect(serverOf({ url: 'postgresql://h/d?sslmode=disable', ssl: false }).tls).toEqual([false]);
    expect(serverOf({ url: 'mysql://h/d?sslmode=disable' }).tls).toEqual([false]);
  });
});

describe('a password or an ssl option that has no effect', () => {
  const url = 'postgres://u:secret@h/d';
  const viaUrl = (mode: string) => ({ driver: 'postgresql', url: `${url}?sslmode=${mode}` }) as const;
  const pool = new Pool({ connectionString: url });

  it.each<[SqlOptions, string]>([
    [{ url, password: 'other secret' }, 'password'],
    [{ url: 'mysql://u@h/d', password: 'secret' }, 'password'],
    [{ pool, password: 'other secret' }, 'password'],
    [{ pool, password: () => 'secret' }, 'password'],
    [{ password: 'secret' }, 'password'],
    [{ url: `${url}?sslmode=require`, ssl: false }, 'ssl'],
    [{ connection: viaUrl('require'), ssl: false }, 'ssl'],
    [{ connection: viaUrl('require'), ssl: true }, 'ssl'],
    [{ connection: viaUrl('verify-full'), ssl: UNVERIFIED }, 'ssl'],
    [{ connection: { ...viaUrl('require'), ssl: { ca: 'a' } }, ssl: { ca: 'b' } }, 'ssl'],
    [{ connection: { driver: 'mysql', database: 'd', ssl: true }, ssl: UNVERIFIED }, 'ssl'],
    [{ pool, ssl: true }, 'ssl'],
    [{ url: 'sqlite:queue.db', ssl: true }, 'ssl'],
    [{ ssl: true }, 'ssl'],
  ])('is rejected in case %#', (options, name) => {
    expect(() => sql(options)).toThrow(QueueConfigurationException);
    expect(() => sql(options)).toThrow(`"${name}"`);
    expect(() => sql(options)).not.toThrow('secret');
  });

  it.each<SqlOptions>([
    { url, password: 'secret' },
    { url, password: '' },
    { pool, password: 'secret', ssl: false },
    { pool: new Pool({ ssl: { ca: 'a' } }), ssl: true },
    { url: `${url}?sslmode=disable`, ssl: false },
    { connection: viaUrl('require'), ssl: UNVERIFIED },
    { connection: viaUrl('verify-full'), ssl: true },
    { url: 'sqlite:queue.db', ssl: false },
  ])('is accepted if it agrees, in case %#', (options) => {
    expect(sqlSettings(options).warnings).toEqual([]);
  });
});
