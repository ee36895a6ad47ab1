// @module-tag release
// @module-tag versions
// The tests start private servers with TLS.
import { chmodSync, writeFileSync } from 'node:fs';
import { createConnection, createPool } from 'mysql2/promise';
import { inspect } from 'node:util';
import { Client, Pool } from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ConnectionFailed, type QueueBackend } from '../../../lib/contract/index.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { redis } from '../../../lib/redis.js';
import { migrateSqlQueue, sql, type SqlOptions, type SqlServerConnectionOptions } from '../../../lib/sql.js';
import { sqs } from '../../../lib/sqs.js';
import { commandLine } from '../../cli/support/command-line.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { deferred } from '../../support/eventually.js';
import { newJob } from '../../support/backends/jobs.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';
import type { PrivateServer } from '../../support/processes/private-server.js';
import { newVhost, type TestVhost } from '../../support/rabbitmq/servers.js';
import { newPrefix } from '../../support/redis/queue.js';
import { redisTestUrl } from '../../support/redis/servers.js';
import { runToEnd } from '../../support/processes/server-process.js';
import { isTested } from '../../support/servers.js';
import { openBackend, queryOnce } from '../../support/sql/files.js';
import { driverNamed, openServerOrm } from '../../support/sql/servers.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import { SqsEmulator } from '../../support/sqs/emulator.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { type Certificate, makeCertificate } from './support/certificates.js';
import { type Place, TlsEnd } from './support/tls-end.js';

/** Whom a connection trusts: the default authorities, one certificate, or any server. */
type Trust = 'default' | { readonly ca: string } | 'anybody';

let folder: ReturnType<typeof temporaryFolder>;
/** For the name and the address by which the tests come. */
let right: Certificate;
/** For the address, and another name than localhost. */
let wrong: Certificate;
beforeAll(() => {
  folder = temporaryFolder();
  right = makeCertificate(folder.path, 'right', ['DNS:localhost', 'IP:127.0.0.1']);
  wrong = makeCertificate(folder.path, 'wrong', ['DNS:elsewhere.example', 'IP:127.0.0.1']);
});
afterAll(() => folder.remove());

function tlsOptions(trust: Exclude<Trust, 'default'>): object {
  return trust === 'anybody' ? { rejectUnauthorized: false } : trust;
}

/** What a client says of a certificate that it does not take. */
const REFUSAL = /self.signed certificate|altnames|ER_SELF_SIGNED/i;

async function open(opening: Promise<QueueBackend> | QueueBackend): Promise<QueueBackend> {
  const backend = await opening;
  onTestFinished(() => backend.close());
  return backend;
}

async function expectRefused(opening: Promise<QueueBackend> | QueueBackend): Promise<void> {
  const backend = await open(opening);
  const failure: unknown = await backend.connect().then(
    () => 'connected',
    (error: unknown) => error,
  );
  expect(inspect(failure, { depth: 9 })).toMatch(REFUSAL);
  const [outcome] = await backend.store([newJob({ queue: 'test-tls' })]);
  expect(outcome?.status).toBe('refused');
}

async function expectAccepted(opening: Promise<QueueBackend> | QueueBackend): Promise<void> {
  const backend = await open(opening);
  await backend.connect();
  const [outcome] = await backend.store([newJob({ queue: 'test-tls' })]);
  expect(outcome).toEqual({ status: 'applied' });
}

/** A way to a server by a certificate, and how a backend comes there. */
interface Way {
  readonly through: (certificate: Certificate) => Promise<(trust: Trust) => Promise<QueueBackend>>;
}

function certificateCases(way: Way): void {
  test('a certificate that nobody vouches for is refused without more being asked', async () => {
    await expectRefused((await way.through(right))('default'));
  });
  test('it is taken from who is given it as an authority', async () => {
    await expectAccepted((await way.through(right))({ ca: right.cert }));
  });
  test('a known certificate of another host is refused', async () => {
    await expectRefused((await way.through(wrong))({ ca: wrong.cert }));
  });
  test('any is taken where checks are turned off by name', async () => {
    await expectAccepted((await way.through(wrong))('anybody'));
  });
}

async function tlsEnd(certificate: Certificate, target: Place): Promise<TlsEnd> {
  const end = await TlsEnd.open(certificate, target);
  onTestFinished(() => end.close());
  return end;
}

describe.runIf(isTested('redis'))('redis over TLS', () => {
  certificateCases({
    async through(certificate) {
      const { prefix } = newPrefix();
      const { hostname, port } = redisTestUrl();
      const end = await tlsEnd(certificate, { host: hostname, port: Number(port) || 6379 });
      return async (trust) =>
        redis({
          url: `rediss://localhost:${end.port}`,
          prefix,
          commandTimeoutMs: 45_000,
          ...(trust === 'default' ? {} : { options: { tls: tlsOptions(trust) } }),
        })(testBackendContext());
    },
  });
});

describe.runIf(isTested('rabbitmq'))('rabbitmq over TLS', () => {
  let vhost: TestVhost;
  beforeAll(async () => void (vhost = await newVhost()));
  afterAll(() => vhost.remove());

  certificateCases({
    async through(certificate) {
      const end = await tlsEnd(certificate, {
        host: vhost.url.hostname,
        port: Number(vhost.url.port) || 5672,
      });
      const url = `amqps://${vhost.url.username}:${vhost.url.password}@localhost:${end.port}/${vhost.name}`;
      return async (trust) =>
        rabbitmq({
          url,
          connectTimeoutMs: 45_000,
          ...(trust === 'default' ? {} : { tls: tlsOptions(trust) }),
        })(testBackendContext());
    },
  });
});

describe.runIf(isTested('sqs'))('sqs over TLS', () => {
  test('a certificate that nobody vouches for is refused', async () => {
    const emulator = await SqsEmulator.start();
    onTestFinished(() => emulator.stop());
    await emulator.createQueue('test-tls');
    const end = await tlsEnd(right, { host: '127.0.0.1', port: emulator.port });
    const credentials = { accessKeyId: 'test', secretAccessKey: 'test' };
    const endpoint = `https://localhost:${end.port}`;
    const backend = await open(sqs({ endpoint, region: 'us-east-1', credentials })(testBackendContext()));
    const [outcome] = await backend.store([newJob({ queue: 'test-tls' })]);
    expect(outcome?.status).toBe('refused');
    expect(inspect(outcome, { depth: 9 })).toMatch(REFUSAL);
    expect(end.served).toBe(0);
  });
});

/** The first bytes of a client's TLS handshake. */
const TLS_HELLO = Buffer.from([0x16, 0x03, 0x01]);

async function doctorWarnsOfTls(options: SqlOptions): Promise<boolean> {
  const findings = await (await openBackend(options)).diagnose();
  return findings.some(({ topic, level }) => topic === 'tls' && level === 'warning');
}

function stubEnv(name: string, value: string): void {
  vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
}

/** A server of the database's own, whose certificate can be another for each test. Returns the port of `right`. */
function databaseCases(
  drivers: readonly SqlServerConnectionOptions['driver'][],
  start: (certificate: Certificate | null) => Promise<PrivateServer>,
  addCertifiedUser: (port: number) => Promise<void>,
): () => number {
  const servers = new Map<Certificate | null, PrivateServer>();
  beforeAll(async () => {
    for (const certificate of [right, wrong, null]) {
      const server = await start(certificate);
      servers.set(certificate, server);
      await server.start();
    }
    await addCertifiedUser(servers.get(right)?.port ?? 0);
  }, 120_000);
  afterAll(async () => {
    for (const server of servers.values()) await server.remove();
  });

  describe.each(drivers)('by the driver %s', (driver) => {
    const { address, backend } = driverNamed(driver);
    const { user } = address;
    const database = backend === 'postgres' ? 'postgres' : 'mysql';
    test.each(['DATABASE_URL', 'DB_URL'])(
      'DB_SSL=true overrides the sslmode of %s, and the CLI names the fix',
      async (variable) => {
        const url = `${driver}://${user}@localhost:${servers.get(right)?.port}/${database}?sslmode=require`;
        const env = { QUEUE_CONNECTION: 'sql', [variable]: url };
        expect((await commandLine(['migrate'], { env })).code).toBe(0);
        const { code, err } = await commandLine(['migrate'], { env: { ...env, DB_SSL: 'true' } });
        expect(code).toBe(69);
        expect(err).toMatch(REFUSAL);
        expect(err).toContain('sslrootcert');
      },
    );

    certificateCases({
      async through(certificate) {
        const port = servers.get(certificate)?.port ?? 0;
        const plain = { driver, host: 'localhost', port, user, database } as const;
        await migrateSqlQueue(plain);
        return async (trust) => {
          const ssl = trust === 'default' ? true : tlsOptions(trust);
          return sql({ connection: { ...plain, ssl } })(testBackendContext());
        };
      },
    });

    /** Returns whether the queue's connection is encrypted. RIGHT and WRONG stand for the files of those certificates. */
    async function isEncrypted(
      server: Certificate | null,
      query: string,
      login = `${user}@localhost`,
    ): Promise<boolean> {
      const files = query
        .replaceAll('RIGHT', right.certFile)
        .replaceAll('WRONG', wrong.certFile)
        .replace('KEY', right.keyFile);
      const url = `${driver}://${login}:${servers.get(server)?.port}/${database}?${files}`;
      if (backend === 'postgres') {
        return (
          (await queryOnce({ url }, 'select ssl from pg_stat_ssl where pid = pg_backend_pid()'))[0]?.[
            'ssl'
          ] === true
        );
      }
      return (await queryOnce({ url }, `show status like 'Ssl_cipher'`))[0]?.['Value'] !== '';
    }

    test.each([
      ['sslmode=disable', false],
      ['sslmode=allow', backend !== 'postgres'],
      ['sslmode=prefer', true],
      ['sslmode=require', true],
      ['sslmode=require&sslrootcert=WRONG', true],
      ['sslmode=verify-ca&sslrootcert=WRONG', true],
    ])('?%s connects to a certificate for another host (encrypted: %s)', async (query, encrypted) => {
      expect(await isEncrypted(wrong, query)).toBe(encrypted);
    });

    test.each([
      ['sslmode=require&sslrootcert=RIGHT', 'sslrootcert'],
      ['sslmode=verify-ca&sslrootcert=RIGHT', 'sslrootcert'],
      ['sslmode=verify-full', 'sslrootcert'],
      // The mariadb driver reports a wrong host name as a self-signed certificate.
      ['sslmode=verify-full&sslrootcert=WRONG', driver === 'mariadb' ? 'host' : 'verify-ca'],
    ])('?%s rejects it, and the error mentions %s', async (query, fix) => {
      await expect(isEncrypted(wrong, query)).rejects.toThrow(fix);
    });

    test.each([
      ['sslmode=disable', false],
      ['sslmode=prefer', true],
      ['sslmode=require', true],
      ['sslmode=verify-ca&sslrootcert=RIGHT', false],
      ['sslmode=verify-full&sslrootcert=RIGHT', false],
    ])('with ?%s, doctor warns of an unverified certificate: %s', async (query, warns) => {
      const url = `${driver}://${user}@localhost:${servers.get(right)?.port}/${database}`;
      expect(await doctorWarnsOfTls({ url: `${url}?${query.replace('RIGHT', right.certFile)}` })).toBe(warns);
    });

    test('?sslmode=verify-full accepts a certificate for the IP address', async () => {
      expect(await isEncrypted(wrong, 'sslmode=verify-full&sslrootcert=WRONG', `${user}@127.0.0.1`)).toBe(
        true,
      );
    });

    test('?sslmode=prefer connects to a server without TLS, and require does not', async () => {
      expect(await isEncrypted(null, 'sslmode=prefer')).toBe(false);
      await expect(isEncrypted(null, 'sslmode=require')).rejects.toThrow('TLS');
    });

    test('?sslcert and ?sslkey log in a user who needs a client certificate, also with sslmode=allow', async () => {
      await expect(isEncrypted(right, 'sslmode=require', 'certified@localhost')).rejects.toThrow('connect');
      for (const mode of ['require', 'allow']) {
        expect(
          await isEncrypted(right, `sslmode=${mode}&sslcert=RIGHT&sslkey=KEY`, 'certified@localhost'),
        ).toBe(true);
      }
    });

    test('close() during the handshake rejects the waiting push and raises nothing else', async () => {
      const handshake = deferred();
      const proxy = await TcpProxy.open({
        host: '127.0.0.1',
        port: servers.get(right)?.port ?? 0,
        relay: ({ client, server }) => ({
          fromClient: (chunk) => (chunk.includes(TLS_HELLO) ? handshake.resolve() : server.write(chunk)),
          fromServer: (chunk) => client.write(chunk),
        }),
      });
      onTestFinished(() => proxy.close());
      const connection = { driver, host: 'localhost', port: proxy.port, user, database, ssl: true };
      const queue = await open(sql({ connection })(testBackendContext()));
      const stored = queue.store([newJob()]);
      await handshake.promise;
      await queue.close();
      expect(await stored).toMatchObject([{ status: 'refused' }]);
    });
  });
  return () => servers.get(right)?.port ?? 0;
}

describe.runIf(isTested('postgres'))('PostgreSQL over TLS', () => {
  const PASSWORD = 'planted-password';

  async function start(certificate: Certificate | null): Promise<PrivateServer> {
    if (certificate === null) return newPrivatePostgres();
    const { certFile, keyFile } = certificate;
    // The server rejects a key that others may read.
    chmodSync(keyFile, 0o600);
    if (process.getuid?.() === 0) await runToEnd(['chown', 'postgres', keyFile]);
    const rules = `${certFile}.hba`;
    writeFileSync(
      rules,
      'hostssl all certified all trust clientcert=verify-ca\nhost all postgres all trust\n' +
        'host all scram all scram-sha-256\nhost all hashed all md5\nhost all clear all password\n',
    );
    const files = [`--ssl-cert-file=${certFile}`, `--ssl-key-file=${keyFile}`, `--ssl-ca-file=${certFile}`];
    return newPrivatePostgres(['--ssl=on', ...files, `--hba-file=${rules}`]);
  }
  const portOf = databaseCases(['postgresql'], start, async (port) => {
    const client = new Client({ host: '127.0.0.1', port, user: 'postgres' });
    await client.connect();
    const login = `login password '${PASSWORD}'`;
    await client.query(`create role scram ${login}; create role clear ${login}`);
    await client.query(`set password_encryption = md5; create role hashed ${login}`);
    await client.query('create role certified login').finally(() => client.end());
  });

  const urlFor = (user: string, query: string, port = portOf()): string =>
    `postgresql://${user}:${PASSWORD}@localhost:${port}/postgres?${query}`;
  const logIn = (options: SqlOptions) => queryOnce(options, 'select 1');

  test.each(['sslmode=require&channel_binding=require', 'channel_binding=require', 'channel_binding=prefer'])(
    '?%s logs in with SCRAM',
    async (query) => {
      expect(await logIn({ url: urlFor('scram', query) })).toHaveLength(1);
    },
  );

  test.each([
    ['postgres', 'require'],
    ['hashed', 'require'],
    ['clear', 'require'],
    ['scram', 'disable'],
  ])('the user %s with sslmode=%s logs in only if channel binding is not required', async (user, mode) => {
    expect(await logIn({ url: urlFor(user, `sslmode=${mode}&channel_binding=prefer`) })).toHaveLength(1);
    const backend = await openBackend({ url: urlFor(user, `sslmode=${mode}&channel_binding=require`) });
    await expect(backend.connect()).rejects.toBeInstanceOf(ConnectionFailed);
    await expect(backend.connect()).rejects.toThrow('channel_binding');
  });

  test('channel_binding=require does not send the password to a server that asks for it', async () => {
    let sent = '';
    const closed = deferred();
    const proxy = await TcpProxy.open({
      host: '127.0.0.1',
      port: portOf(),
      relay({ client, server }) {
        client.on('close', () => closed.resolve());
        return {
          fromClient(chunk) {
            sent += chunk.toString();
            server.write(chunk);
          },
          fromServer: (chunk) => client.write(chunk),
        };
      },
    });
    onTestFinished(() => proxy.close());
    const url = urlFor('clear', 'sslmode=disable&channel_binding=require', proxy.port);
    await expect(logIn({ url })).rejects.toThrow('channel_binding');
    await closed.promise;
    expect(sent).toContain('clear');
    expect(sent).not.toContain(PASSWORD);
  });

  test("the channel_binding in a pool's connection string applies", async () => {
    const pool = (user: string) =>
      new Pool({ connectionString: urlFor(user, 'sslmode=no-verify&channel_binding=require') });
    expect(await logIn({ pool: pool('scram') })).toHaveLength(1);
    await expect(logIn({ pool: pool('clear') })).rejects.toThrow('channel_binding');
  });

  test('PGCHANNELBINDING applies to a URL without the parameter, and to MikroORM', async () => {
    stubEnv('PGCHANNELBINDING', 'require');
    await expect(logIn({ url: urlFor('clear', 'sslmode=require') })).rejects.toThrow('channel_binding');
    expect(await logIn({ url: urlFor('clear', 'channel_binding=disable') })).toHaveLength(1);
    const address = { host: '127.0.0.1', port: portOf(), user: 'postgres' };
    const orm = await openServerOrm(driverNamed('postgresql'), 'postgres', address);
    await expect(logIn({ orm })).rejects.toThrow('channel_binding');
  });

  test('doctor warns if NODE_TLS_REJECT_UNAUTHORIZED turns the verification off', async () => {
    stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    expect(await doctorWarnsOfTls({ url: urlFor('postgres', 'sslmode=verify-full') })).toBe(true);
  });
});

describe.runIf(isTested('mariadb'))('MariaDB over TLS', () => {
  function start(certificate: Certificate | null): Promise<PrivateServer> {
    if (certificate === null) return newPrivateMariadb(['--skip-ssl']);
    const { certFile, keyFile } = certificate;
    chmodSync(keyFile, 0o644);
    return newPrivateMariadb([`--ssl-cert=${certFile}`, `--ssl-key=${keyFile}`, `--ssl-ca=${certFile}`]);
  }
  const portOf = databaseCases(['mariadb', 'mysql'], start, async (port) => {
    const client = await createConnection({ host: '127.0.0.1', port, user: 'root' });
    await client.query('create user certified@localhost require x509');
    await client.query('grant select on mysql.* to certified@localhost').finally(() => client.end());
  });

  test("doctor warns if the application's pool accepts any certificate", async () => {
    const ssl = { rejectUnauthorized: false };
    const pool = createPool({ host: 'localhost', port: portOf(), user: 'root', database: 'mysql', ssl });
    expect(await doctorWarnsOfTls({ pool })).toBe(true);
  });
});
