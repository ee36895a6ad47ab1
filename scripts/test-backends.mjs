// The backends that tests run on, and how their servers are found.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../test/support/network/free-port.mjs';
import { installProgram } from './conda.mjs';
import { mustRun } from './run.mjs';

export const EMBEDDED = ['memory', 'sqlite'];
export const SERVERS = ['postgres', 'mariadb', 'redis', 'rabbitmq', 'sqs'];
export const VARIANTS = ['pgbouncer', 'mysql', 'redis-cluster', 'rabbitmq-quorum'];

const RABBITMQ = { variable: 'KINETIS_TEST_RABBITMQ_URL', port: 5672, program: 'rabbitmqctl' };

/** A server is at the URL in `variable`, or else on `port` of this machine. `program` must be on the PATH. */
const NEEDS = {
  postgres: { variable: 'KINETIS_TEST_POSTGRES_URL', port: 5432 },
  pgbouncer: { variable: 'KINETIS_TEST_POSTGRES_URL', port: 5432, program: 'pgbouncer' },
  mariadb: { variable: 'KINETIS_TEST_MARIADB_URL', port: 3306 },
  mysql: { variable: 'KINETIS_TEST_MYSQL_URL', port: 3307 },
  redis: { variable: 'KINETIS_TEST_REDIS_URL', port: 6379, program: 'redis-server' },
  'redis-cluster': { program: 'redis-server' },
  rabbitmq: RABBITMQ,
  'rabbitmq-quorum': RABBITMQ,
};

/** The backends that `--backend` names, or all of `available` without it. */
export function chooseBackends(option, available) {
  const names = option?.split(',') ?? available;
  const unknown = names.find((name) => !available.includes(name));
  if (unknown === undefined) return names;
  throw new Error(`This command does not test "${unknown}". Use --backend with: ${available.join(', ')}.`);
}

/** Returns what a backend lacks and how to provide it, or null when it can be tested. */
async function lackOf(name, env) {
  const { variable, port, program } = NEEDS[name] ?? {};
  if (program !== undefined && !isInstalled(program, env))
    return `${program} is not on the PATH. Install it.`;
  if (variable === undefined) return null;
  const url = new URL(env[variable]?.split(',')[0] || 'tcp://127.0.0.1');
  const address = { host: url.hostname, port: Number(url.port) || port };
  if (await listens(address)) return null;
  return `no server listens on ${address.host}:${address.port}. Start one, or set ${variable}.`;
}

/** Throws unless every named backend can be tested. */
export async function requireBackends(names, env = process.env) {
  const lacks = await Promise.all(names.map((name) => lackOf(name, env)));
  const lines = names.flatMap((name, index) => (lacks[index] === null ? [] : [`  ${name}: ${lacks[index]}`]));
  if (lines.length > 0) throw new Error(['Some backends cannot be tested:', ...lines].join('\n'));
}

/** Runs `body` with every named backend available. MySQL is started for that time unless a server is given. */
export async function withBackends(names, body) {
  const isMysqlMissing =
    names.includes('mysql') && !process.env[NEEDS.mysql.variable] && (await lackOf('mysql', process.env));
  await requireBackends(names.filter((name) => !(isMysqlMissing && name === 'mysql')));
  return isMysqlMissing ? withPrivateMysql(body) : body();
}

/** Debian has no MySQL package, so this installs conda-forge's into build/. */
async function withPrivateMysql(body) {
  const mysqld = join(await installProgram('mysql-server=8.4'), 'bin/mysqld');
  const [folder, port] = [mkdtempSync(join(tmpdir(), 'kinetis-mysql-')), await freePort()];
  const common = ['--no-defaults', `--user=${userInfo().username}`, `--datadir=${folder}/data`];
  await mustRun(mysqld, [...common, '--initialize-insecure']);
  const network = ['--bind-address=127.0.0.1', `--port=${port}`, `--socket=${folder}/socket`, '--mysqlx=0'];
  // Without --gdb, MySQL ignores Ctrl-C and would outlive an interrupted run.
  const server = spawn(mysqld, [...common, ...network, '--skip-log-bin', '--gdb'], { stdio: 'ignore' });
  const exited = once(server, 'exit');
  try {
    while (!(await listens({ host: '127.0.0.1', port }))) {
      if (server.exitCode !== null) throw new Error(`MySQL exited with code ${server.exitCode}.`);
      await sleep(100);
    }
    process.env[NEEDS.mysql.variable] = `mysql://root@127.0.0.1:${port}`;
    return await body();
  } finally {
    server.kill('SIGKILL');
    await exited;
    rmSync(folder, { recursive: true, force: true });
  }
}

function isInstalled(program, { PATH = '' }) {
  return PATH.split(delimiter).some((folder) => existsSync(join(folder, program)));
}

async function listens(address) {
  const socket = connect(address);
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(20_000) });
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
