import { certificateFindings, clockFinding, ok, problem, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import type { RedisConnection } from './connection.js';
import { readEvictionPolicy } from './eviction.js';
import { infoField } from './info.js';
import { ANY_QUEUE, type Keyspace, notificationChannel, registryKey } from './keyspace.js';
import type { RedisSettings } from './redis.options.js';
import { isReply, replyCodeOf } from './server-errors.js';

/** An account without any of these is a viewer's. */
const WRITES = ['SET', 'DEL', 'LPUSH', 'ZADD', 'HSET'];

const LOSSES = {
  none: 'Neither appendonly nor save is set, so all jobs are lost when Redis stops.',
  snapshots: 'appendonly is off, so a crash loses every job that was pushed since the last snapshot.',
};
const TURN_ON_AOF = 'Set `appendonly yes`.';
const STOP_EVICTION = 'Set the policy to noeviction.';

/** Checks the user's permissions, the server's settings, the TLS options and the server's clock. */
export async function diagnoseRedis(
  connection: RedisConnection,
  keyspace: Keyspace,
  { prefix, tls, allowEviction }: RedisSettings,
): Promise<Finding[]> {
  const findings = [await checkGrants(keyspace, prefix), ...(await checkSettings(connection, allowEviction))];
  if (findings.length === 1)
    findings.push(
      ok('settings', 'The server reports no setting that would evict jobs or keep them off the disk.'),
    );
  const before = Date.now();
  const [seconds = 0, microseconds = 0] = ((await connection.send('time', [])) as Buffer[]).map(Number);
  return [
    ...findings,
    ...certificateFindings(tls),
    clockFinding(seconds * 1_000 + microseconds / 1_000, before, Date.now()),
  ];
}

async function checkGrants(keyspace: Keyspace, prefix: string): Promise<Finding> {
  const topic = 'grants';
  let missing: string[];
  try {
    const args = [registryKey(prefix), notificationChannel(prefix)];
    missing = (await keyspace.run<Buffer[]>('refusedCommands', ANY_QUEUE, args)).map(String);
  } catch (error) {
    if (!isReply(error)) throw error;
    if (replyCodeOf(error) !== 'NOPERM') {
      const message = "The user's permissions could not be checked, which needs Redis 7 or later.";
      return warning(topic, message, 'Upgrade Redis, or compare them with docs/backends/redis.md.');
    }
    missing = ['eval', 'evalsha'];
  }
  if (missing.length === 0) return ok(topic, 'The user has all permissions.');
  const message = `The user lacks ${missing.map((name) => `+${name.toLowerCase()}`).join(' ')}.`;
  if (WRITES.every((name) => missing.includes(name)) && !missing.includes('ZRANGE'))
    return warning(
      topic,
      `${message} It can only read.`,
      'To push or run jobs, grant what docs/backends/redis.md lists.',
    );
  return problem(topic, message, 'Grant the permissions that docs/backends/redis.md lists.');
}

/** Finds the settings that can lose jobs. A server that does not show its settings gets no finding. */
async function checkSettings(connection: RedisConnection, allowEviction: boolean): Promise<Finding[]> {
  const [policy, persistence] = await Promise.all([
    readEvictionPolicy(connection),
    readPersistence(connection),
  ]);
  const findings: Finding[] = [];
  if (policy !== null)
    findings.push((allowEviction ? warning : problem)('settings', evicts(policy), STOP_EVICTION));
  if (persistence !== null) findings.push(warning('settings', LOSSES[persistence], TURN_ON_AOF));
  return findings;
}

/** The warnings of a worker that connects. Snapshots get none, because a developer's Redis has only those. */
export async function durabilityWarnings(
  connection: RedisConnection,
  allowEviction: boolean,
): Promise<string[]> {
  const [policy, persistence] = await Promise.all([
    allowEviction ? null : readEvictionPolicy(connection),
    readPersistence(connection),
  ]);
  const warnings: string[] = [];
  if (policy !== null)
    warnings.push(`${evicts(policy)} Pushes from outside a job are rejected. ${STOP_EVICTION}`);
  if (persistence === 'none') warnings.push(`${LOSSES.none} ${TURN_ON_AOF}`);
  return warnings;
}

function evicts(policy: string): string {
  return `maxmemory-policy is ${policy}, so Redis deletes whole queues when its memory is full.`;
}

/** Returns what a server has instead of an append-only file. It is null if it has one, or does not say. */
async function readPersistence(connection: RedisConnection): Promise<keyof typeof LOSSES | null> {
  const ask = (name: string, ...args: string[]): Promise<unknown> =>
    connection.send(name, args).catch((error: unknown) => (isReply(error) ? '' : Promise.reject(error)));
  if (infoField(String(await ask('info', 'persistence')), 'aof_enabled') !== '0') return null;
  const save = await ask('config', 'GET', 'save');
  return Array.isArray(save) && save.length === 2 && String(save[1]) === '' ? 'none' : 'snapshots';
}
