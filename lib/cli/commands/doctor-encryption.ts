// The command's own configuration may differ from the application's, so it also reports the keys of the monitored workers. Only
// the ids of keys are shown.
import { monitoredFleet } from '../../api/inspect/fleet.js';
import { ok, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { keyIdOfArguments } from '../../encryption/index.js';
import type { WorkerInfo } from '../../features/monitoring/index.js';
import { Scheduler } from '../../features/schedules/index.js';
import { GROUP as SCHEDULES } from '../../features/schedules/schedule-record.js';
import { formatCount, formatFirst } from '../../internal/format.js';
import type { QueueConnection } from '../../queue/index.js';

const TOPIC = 'encryption';
const MAX_NAMES = 5;

export function ownEncryption({ keyring }: QueueConnection): Finding {
  return ok(
    TOPIC,
    keyring.hasKeys
      ? `is on, with ${describeKeys(keyring.ids)}`
      : 'is off in the configuration of this command',
  );
}

/** Returns nothing unless this command or a worker has a key. */
export async function checkEncryption(connection: QueueConnection): Promise<Finding[]> {
  if (!connection.hasStateStore) return [];
  const workers = (await monitoredFleet(connection))?.workers ?? [];
  const current = [connection.keyring.ids, ...workers.map(keyIdsOf)].flatMap(([first]) => first ?? []);
  if (current.length === 0) return [];
  return [...ofWorkers(workers), ...(await ofSchedules(connection, current))];
}

const keyIdsOf = ({ keyIds = [] }: WorkerInfo): readonly string[] => keyIds;

function describeKeys([first, ...others]: readonly string[]): string {
  if (first === undefined) return 'no key';
  return `the key ${first}${others.length === 0 ? '' : ` (and ${others.join(', ')} to decrypt)`}`;
}

/** Another application may share the connection and have other keys, so a difference is shown but is no warning. */
function ofWorkers(workers: readonly WorkerInfo[]): Finding[] {
  const namesByKeys = new Map<string, string[]>();
  for (const worker of workers) namesByKeys.getOrInsert(describeKeys(keyIdsOf(worker)), []).push(worker.name);
  return [...namesByKeys].map(([keys, names]) =>
    ok(
      TOPIC,
      `has ${keys} in ${formatCount(names.length)} of ${formatCount(workers.length)} workers: ${listed(names)}`,
    ),
  );
}

async function ofSchedules(connection: QueueConnection, current: readonly string[]): Promise<Finding[]> {
  const outdated: string[] = [];
  await connection.feature(Scheduler).records.forEach(SCHEDULES, (name, { value }) => {
    const keyId = value?.template && keyIdOfArguments(value.template.body.args);
    if (keyId && !current.includes(keyId)) outdated.push(`"${name}" needs ${keyId}`);
  });
  if (outdated.length === 0) return [];
  const fix = 'call schedules.upsert() again for each of them, before you remove the old key';
  return [warning(TOPIC, `of stored schedules still uses an old key: ${listed(outdated)}`, fix)];
}

function listed(names: readonly string[]): string {
  return formatFirst(names.toSorted(), MAX_NAMES);
}
