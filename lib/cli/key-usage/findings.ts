// Turns the result of a scan into what an operator must know about each key.
import { commandFor } from '../../api/findings/finding.js';
import { ok, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import type { WorkerInfo } from '../../features/monitoring/index.js';
import { watches } from '../../api/index.js';
import { formatCount, formatFirst } from '../../internal/format.js';
import type { QueueConnection } from '../../queue/index.js';
import { DATA_KINDS, type DataKind } from './data-kinds.js';
import type { KeyUsage, KeyUse } from './scan.js';

export const TOPIC = 'encryption';
const MAX_NAMES = 5;
/** A retention of `Infinity` is stored as a time that is further away than this. */
const NEVER_MS = 90 * 365 * 24 * 3_600_000;

/** docs/operations/encryption-keys.md describes these fields, because scripts read them. */
export interface KeyFinding extends Finding {
  readonly need: 'needed' | 'missing' | 'encrypts' | 'none' | 'unknown';
  readonly keyId?: string;
  readonly data?: DataKind;
  readonly count?: number;
  readonly until?: string | null;
}

/** The keys of this command and of the monitored workers. */
export interface KnownKeys {
  readonly workers: readonly WorkerInfo[];
  readonly configured: ReadonlySet<string>;
  readonly encrypting: ReadonlySet<string>;
}

export function listed(names: Iterable<string>): string {
  return formatFirst([...names].sort(), MAX_NAMES);
}

/** Returns the configured keys that, by this scan, could be removed. */
export function removableKeys({ configured, encrypting }: KnownKeys, usage: KeyUsage): string[] {
  return isComplete(usage) ? [...configured.difference(encrypting).difference(usage.uses)] : [];
}

export function keyFindings(connection: QueueConnection, keys: KnownKeys, usage: KeyUsage): KeyFinding[] {
  const ofKeys = [...keys.configured.union(usage.uses)].flatMap((keyId) => {
    const use = usage.uses.get(keyId);
    if (use === undefined) return [withoutData(connection, keyId, keys, usage)];
    return [...ofMissingKey(connection, keyId, use, keys), ...ofData(connection, keyId, use, keys, usage)];
  });
  return [...ofKeys, ...ofGaps(connection, usage)];
}

function inQueues(queues: ReadonlySet<string>): string {
  return queues.size === 0 ? '' : ` in ${listed(queues.values().map((queue) => `"${queue}"`))}`;
}

function isComplete({ gaps, isCutShort }: KeyUsage): boolean {
  return gaps.length === 0 && !isCutShort;
}

function withoutData(
  { name, hasStateStore }: QueueConnection,
  keyId: string,
  { encrypting }: KnownKeys,
  usage: KeyUsage,
): KeyFinding {
  const about = (need: KeyFinding['need'], text: string) => ({
    ...ok(TOPIC, `key ${keyId} ${text}`),
    keyId,
    need,
  });
  if (encrypting.has(keyId)) return about('encrypts', 'encrypts new data. No stored data with it was found');
  if (!isComplete(usage))
    return about('unknown', 'may still be needed. No data with it was found, but not all data was read');
  const caveat = hasStateStore ? '' : ', and if the application has no state store on another server';
  return about(
    'none',
    `is needed by no stored data of "${name}". You can remove it from that connection if no producer encrypts with it${caveat}. If you have just added it for a rotation, keep it`,
  );
}

function ofData(
  connection: QueueConnection,
  keyId: string,
  { kinds }: KeyUse,
  { configured, encrypting }: KnownKeys,
  { isCutShort }: KeyUsage,
): KeyFinding[] {
  const cli = (command: string): string => `\`${commandFor(connection, command)}\``;
  // Deleting data is pointless while its key encrypts more, and a missing key needs another fix.
  const isRetiring = configured.has(keyId) && !encrypting.has(keyId);
  return [...DATA_KINDS].flatMap(([data, { label, end, beforeTime, sooner }]) => {
    const total = kinds.get(data);
    if (total === undefined) return [];
    const { count, latest, queues } = total;
    const hasTime = beforeTime !== undefined && latest !== null && latest < Date.now() + NEVER_MS;
    const until = hasTime ? new Date(latest).toISOString() : null;
    const amount = `${isCutShort ? 'at least ' : ''}${formatCount(count)}${inQueues(queues)}`;
    const when =
      until && `. ${beforeTime} ${until.slice(0, 16).replace('T', ' ')} UTC${isCutShort ? ' or later' : ''}`;
    const message = `key ${keyId} is needed by ${label} (${amount}), until ${end}${when ?? ''}`;
    const mend = sooner && isRetiring ? `to end that sooner, ${sooner(cli)}` : null;
    return { ...ok(TOPIC, message), mend, keyId, need: 'needed', data, count, until };
  });
}

function ofMissingKey(
  { keyring }: QueueConnection,
  keyId: string,
  { queues, isForeign }: KeyUse,
  { workers }: KnownKeys,
): KeyFinding[] {
  if (isForeign) return [];
  // The workers of other queues may belong to another application, and a silent worker may have been replaced.
  const concerned = workers.filter(
    (worker) =>
      worker.state !== 'silent' &&
      (queues.size === 0 || queues.values().some((queue) => watches(worker, queue))),
  );
  const lacking = concerned.filter(({ keyIds }) => !keyIds?.includes(keyId)).map(({ name }) => name);
  const places = [
    ...(keyring.ids.includes(keyId) ? [] : ['the configuration of this command']),
    ...(lacking.length === 0 ? [] : [`the workers ${listed(lacking)}`]),
  ];
  if (places.length === 0) return [];
  const message =
    `key ${keyId} is missing from ${places.join(' and from ')}, but stored data${inQueues(queues)} needs it. ` +
    'A worker without the key postpones those jobs. Where failed jobs are kept for 30 days, they fail after the grace';
  const fix =
    'add the key to `encryption.keys` or QUEUE_ENCRYPTION_KEYS in every process, and retry the jobs that have failed' +
    (lacking.length === 0 ? '. If only this command lacks it, no job is affected' : '');
  return [{ ...warning(TOPIC, message, fix), keyId, need: 'missing' }];
}

function ofGaps(connection: QueueConnection, { gaps, isCutShort }: KeyUsage): KeyFinding[] {
  const unread = gaps.map(({ label, reason, fix }) => ({
    ...ok(TOPIC, `keys of ${label} are unknown, because ${reason}`),
    mend: fix ?? null,
  }));
  const cut = {
    ...ok(TOPIC, 'keys were searched for in only a part of the stored data'),
    mend: `to read all of it, run ${commandFor(connection, 'doctor --full-scan')}`,
  };
  return [...unread, ...(isCutShort ? [cut] : [])].map((finding) => ({ ...finding, need: 'unknown' }));
}
