// An erasure is complete only if it reads the records that the application writes. The CLI may lack the settings that lead there.
import { type JobFilter, QueueAdmin, Queue, recordPages } from '../api/index.js';
import { memory } from '../backends/memory/memory.js';
import {
  hasStateStore,
  isBuiltInStore,
  outcomesOf,
  QueueConfigurationException,
  type ScannedRecord,
  settingOf,
} from '../contract/index.js';
import { outboxOf } from '../features/outbox/index.js';
import { NAME_RECORD, StoredNames } from '../features/stored-names/index.js';
import { STATUS_KIND } from '../features/tracking/index.js';
import { quoted } from '../module/connections.js';
import { createConnection } from '../module/features.js';
import { ConnectionDirectory, ignoreForbidden, type QueueConnection } from '../queue/index.js';
import { isTimerKind } from '../state/index.js';
import type { CommandContext } from './command.js';
import { backendContext, mayMissStore } from './connections.js';
import { withOwnStore } from './unconfigured-store.js';

/**
 * Gives a connection its state store and its outbox, and throws if the application seems to use others. Returns the stored names of
 * unknown connections that have matching records in the same store.
 */
export async function reachRecords(
  connection: QueueConnection,
  filter: JobFilter,
  { terminal, connections, stop }: CommandContext,
): Promise<string[]> {
  const { backend, storedName } = connection;
  if (!connection.settings.stateStore && mayMissStore(connection)) await findLiveStore(connection);
  const holder = await connections.openStateStore(connection);
  await connections.openOutbox(connection);
  const reader = holder === null ? withOwnStoreIfAny(connection) : connection;
  const names = (reader && (await storedNamesIn(reader, stop))) ?? new Set<string>();
  const hasOwn = names.delete(storedName);
  if (holder === null && (hasOwn || (await hasOutcomes(connection)))) {
    throw rejection(
      `the state store is off, but the server of "${connection.name}" has records, which would keep their data. ` +
        `Set ${settingOf(backend, 'stateStore', true)}`,
    );
  }
  if (holder !== null) await assertKnowsOutbox(connection);

  const others = connections.names.filter((name) => name !== connection.name);
  const matching: string[] = [];
  for (const name of names.difference(new Set(hasOwn ? others : [])))
    if (await hasMatchingRecords(holder ?? connection, name, filter, stop)) matching.push(name);
  const isConfirmed =
    holder === null || (connection.settings.storedName !== undefined && matching.length === 0);
  if (!hasOwn && names.size > 0 && !isConfirmed) {
    throw rejection(
      `the state store has no records of the stored name "${storedName}", but it has some of ${quoted([...names])}. ` +
        `Set ${settingOf(backend, 'storedName')} to the application's stored name, even if that is "${storedName}"`,
    );
  }
  const notes = [
    others.length > 0 && `The jobs of other connections were not searched: ${quoted(others)}.`,
    holder !== null &&
      !hasOwn &&
      !(await hasOutcomes(connection)) &&
      `The state store has no records of "${storedName}". Check that the application uses this store.`,
    !backend.capabilities.transactionalPush &&
      outboxOf(connection) === null &&
      `No outbox was searched. If the application has one, set ${settingOf(backend, 'outbox')}.`,
  ];
  terminal.addUnsearched(notes.filter((note) => note !== false));
  return matching;
}

function rejection(problem: string): Error {
  return new QueueConfigurationException(`Nothing was erased, because ${problem}.`);
}

function withOwnStoreIfAny(connection: QueueConnection): QueueConnection | null {
  return hasStateStore(connection.backend) ? withOwnStore(connection) : null;
}

/** Other commands accept any records as a sign of the store. Old records may belong to a store that the application has left. */
async function findLiveStore(connection: QueueConnection): Promise<void> {
  const roles = await withOwnStoreIfAny(connection)
    ?.feature(StoredNames)
    .recentRoles()
    .catch(ignoreForbidden);
  connection.settings.stateStore = roles?.has('state store') ?? false;
  if (connection.settings.stateStore) return;
  const { backend, storedName } = connection;
  throw rejection(
    'the CLI does not know where the application keeps statuses, results and schedules. ' +
      `Set ${settingOf(backend, 'stateStore')} as the application does, or to false if it has no state store. ` +
      `If its stored name is not "${storedName}", also set ${settingOf(backend, 'storedName')}`,
  );
}

async function assertKnowsOutbox(connection: QueueConnection): Promise<void> {
  if (outboxOf(connection) !== null || !(await connection.feature(StoredNames).recentRoles()).has('outbox'))
    return;
  throw rejection(
    `the application has an outbox, which may hold matching jobs. Set ${settingOf(connection.backend, 'outbox')} as it does`,
  );
}

/** Returns null if the store cannot be read. `erase()` reports that, if it needs the store. */
async function storedNamesIn(connection: QueueConnection, stop: AbortSignal): Promise<Set<string> | null> {
  const { store } = connection.state('job erase');
  if (!isBuiltInStore(store)) return null;
  const read = async (): Promise<Set<string>> => {
    const names = new Set<string>();
    for await (const records of recordPages(await store.scans(), stop))
      for (const name of records.map(storedNameOf)) if (name !== undefined) names.add(name);
    return names;
  };
  return read().catch(ignoreForbidden);
}

function storedNameOf({ kind, name, group }: ScannedRecord): string | undefined {
  if (kind === NAME_RECORD.kind) return name;
  if (kind === STATUS_KIND) return group?.split(':')[0];
  return isTimerKind(kind) || kind.startsWith('monitoring:') ? kind.split(':')[1] : undefined;
}

/** An outcome has no stored name. It belongs to the queues on its server. */
async function hasOutcomes({ backend }: QueueConnection): Promise<boolean> {
  return ((await outcomesOf(backend)?.oldest().catch(ignoreForbidden))?.records.length ?? 0) > 0;
}

/** A dry run over empty queues finds only what the store has under that name. */
async function hasMatchingRecords(
  holder: QueueConnection,
  name: string,
  filter: JobFilter,
  signal: AbortSignal,
): Promise<boolean> {
  const { reporter } = holder;
  const backend = await memory()(backendContext(name, (message) => holder.warnOnce(message)));
  const probe = createConnection({ name, backend, reporter });
  probe.useStateStore(holder);
  try {
    const admin = new QueueAdmin(new Queue(probe, new ConnectionDirectory()));
    const { erased, remaining } = await admin.erase(filter, { dryRun: true, signal });
    return erased + remaining.length > 0;
  } finally {
    await backend.close();
  }
}
