// The command's own configuration may differ from the application's, so it also reports the keys of the monitored workers. Only
// the ids of keys are shown.
import { monitoredFleet } from '../../api/inspect/fleet.js';
import { ok, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { keyIdOfArguments } from '../../encryption/index.js';
import type { WorkerInfo } from '../../features/monitoring/index.js';
import { Scheduler } from '../../features/schedules/index.js';
import { GROUP as SCHEDULES } from '../../features/schedules/schedule-record.js';
import { within } from '../../internal/deadline.js';
import { formatCount } from '../../internal/format.js';
import type { QueueConnection } from '../../queue/index.js';
import { keyFindings, type KnownKeys, listed, removableKeys, TOPIC } from '../key-usage/findings.js';
import { type KeyUsage, scanKeyUsage, type ScanOptions } from '../key-usage/scan.js';

const TIMEOUT_MS = 30_000;

type ProcessKeys = Pick<WorkerInfo, 'keyIds' | 'decryptOnly'>;

export function ownEncryption({ keyring }: QueueConnection): Finding {
  const keys = keyring.report;
  if (keys.keyIds === undefined) return ok(TOPIC, 'is off in the configuration of this command');
  return ok(TOPIC, `is ${keys.decryptOnly ? 'off for new data' : 'on'}, with ${describeKeys(keys)}`);
}

/** Returns nothing unless this command, a worker or some stored data has a key, or a full scan was asked for. Never rejects. */
export async function checkEncryption(
  connection: QueueConnection,
  options: Omit<ScanOptions, 'expectsKeys'>,
): Promise<Finding[]> {
  const workers = await monitoredWorkers(connection);
  const keys = knownKeys(connection, workers ?? []);
  const expectsKeys = keys.configured.size > 0;
  const usage = await confirmedUsage(connection, keys, { ...options, expectsKeys });
  if (!expectsKeys && usage.uses.size === 0 && !options.isFull) return [];
  const unknownWorkers = { label: 'the workers', reason: 'their reports could not be read' };
  const gaps = workers === null ? [...usage.gaps, unknownWorkers] : usage.gaps;
  // The scan reports an outage of the state store.
  const schedules =
    workers === null ? [] : await within(TIMEOUT_MS, ofSchedules(connection, keys)).catch(() => []);
  const ofKeys = keyFindings(connection, keys, { ...usage, gaps });
  return [
    ...ofWorkers(keys.workers),
    ...schedules,
    ...(ofKeys.length > 0 ? ofKeys : [ok(TOPIC, 'is used by no stored data')]),
  ];
}

/** Returns null after an error. */
async function monitoredWorkers(connection: QueueConnection): Promise<readonly WorkerInfo[] | null> {
  if (!connection.hasStateStore) return [];
  return within(TIMEOUT_MS, monitoredFleet(connection)).then(
    (fleet) => fleet?.workers ?? [],
    () => null,
  );
}

function knownKeys({ keyring }: QueueConnection, workers: readonly WorkerInfo[]): KnownKeys {
  const processes: readonly ProcessKeys[] = [keyring.report, ...workers];
  return {
    workers,
    configured: new Set(processes.flatMap(({ keyIds = [] }) => keyIds)),
    encrypting: new Set(
      processes.flatMap(({ keyIds, decryptOnly }) => (decryptOnly ? [] : (keyIds?.[0] ?? []))),
    ),
  };
}

/**
 * A worker can move a job from a list that the scan has yet to read to one that it has passed. An operator would then remove a
 * key that this job needs, so it takes two scans to find a key unused.
 */
async function confirmedUsage(
  connection: QueueConnection,
  keys: KnownKeys,
  options: ScanOptions,
): Promise<KeyUsage> {
  const first = await scanKeyUsage(connection, options);
  if (removableKeys(keys, first).length === 0) return first;
  const second = await scanKeyUsage(connection, options);
  return { ...second, uses: new Map([...first.uses, ...second.uses]) };
}

function describeKeys({ keyIds = [], decryptOnly }: ProcessKeys): string {
  const [first, ...others] = keyIds;
  if (first === undefined) return 'no key';
  if (decryptOnly) return `${keyIds.join(', ')} only to decrypt`;
  return `the key ${first}${others.length === 0 ? '' : ` (and ${others.join(', ')} to decrypt)`}`;
}

/** Another application may share the connection and have other keys, so a difference is shown but is no warning. */
function ofWorkers(workers: readonly WorkerInfo[]): Finding[] {
  const namesByKeys = new Map<string, string[]>();
  for (const worker of workers) namesByKeys.getOrInsert(describeKeys(worker), []).push(worker.name);
  return [...namesByKeys].map(([keys, names]) =>
    ok(
      TOPIC,
      `has ${keys} in ${formatCount(names.length)} of ${formatCount(workers.length)} workers: ${listed(names)}`,
    ),
  );
}

async function ofSchedules(
  connection: QueueConnection,
  { configured, encrypting }: KnownKeys,
): Promise<Finding[]> {
  if (!connection.hasStateStore || configured.size === 0) return [];
  const outdated: string[] = [];
  await connection.feature(Scheduler).records.forEach(SCHEDULES, (name, { value }) => {
    const keyId = value?.template && keyIdOfArguments(value.template.body.args);
    if (keyId && !encrypting.has(keyId)) outdated.push(`"${name}" needs ${keyId}`);
  });
  if (outdated.length === 0) return [];
  const fix = 'call schedules.upsert() again for each of them, before you remove the old key';
  return [warning(TOPIC, `of stored schedules still uses an old key: ${listed(outdated)}`, fix)];
}
