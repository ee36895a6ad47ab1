import { hasStateStore, settingOf } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { formatAge } from '../../internal/format.js';
import { type Feature, ignoreForbidden, type QueueConnection } from '../../queue/index.js';
import { Records, StateClient } from '../../state/index.js';
import type { WorkerFeature } from '../../worker/index.js';
import { outboxOf } from '../outbox/index.js';
import {
  type Clash,
  clashesOf,
  NAME_RECORD,
  type NamedUse,
  NAMES_GROUP,
  type Namespace,
  namespaceOf,
  type NameUse,
  recentUses,
  REFRESH_MS,
  type Role,
  type StoredUse,
  withUse,
} from './name-record.js';

const MAX_NAMES = 200;
const CLOSE_WAIT_MS = 500;

/** A clash in words. `message` continues a sentence that begins with the connection. */
export interface ClashReport {
  /** It is the same for every report of one clash. */
  readonly key: string;
  readonly message: string;
  readonly fix: string;
}

/** The state store or the outbox of the connection, or both. */
interface Server {
  readonly roles: readonly Role[];
  readonly records: Records<readonly StoredUse[]>;
}

/** Finds out whether other applications use another stored name for this connection's queues, or its name for other queues. */
export class StoredNames implements WorkerFeature {
  readonly #connection: QueueConnection;
  #siblings: readonly string[] = [];
  #namespace: Namespace | undefined;
  /** From this `performance.now()` time on, the next use of the state store or the outbox records the name. */
  #dueAt = 0;
  #recording: Promise<unknown> | undefined;

  constructor(connection: QueueConnection) {
    this.#connection = connection;
  }

  /** From now on, the connection records its name while it is in use. The CLI never does, because it belongs to no application. */
  startRecording(connections: readonly QueueConnection[]): void {
    const connection = this.#connection;
    const hasServer = connection.hasStateStore || connection.staging !== null;
    // No other process can reach the queues of a backend that is not durable.
    if (!hasServer || !connection.backend.capabilities.durable) return;
    const others = connections.filter((each) => each !== connection);
    this.#siblings = others.map(({ storedName }) => storedName).sort();
    connection.onStoredNameUse = () => this.#recordIfDue();
  }

  /** A worker uses its state store every second. Without one, only this task keeps its name recorded in the outbox. */
  inWorker(): Feature {
    const { staging, onStoredNameUse } = this.#connection;
    if (staging === null || onStoredNameUse === null) return {};
    return {
      async periodicTask() {
        onStoredNameUse();
        return REFRESH_MS;
      },
    };
  }

  /** A script that only stores a schedule and ends should get its warning too. */
  async close(): Promise<void> {
    this.#dueAt = Infinity;
    if (this.#recording) await endsWithin(CLOSE_WAIT_MS, this.#recording);
  }

  /** Only reads. A server on which this user lacks the permission has nothing to report. */
  async clashes(): Promise<ClashReport[]> {
    const found = this.#servers().map((server) => this.#clashesOn(server).catch(ignoreForbidden));
    const all = (await Promise.all(found)).flatMap((clashes) => clashes ?? []);
    return [...new Map(all.map((each) => [each.key, each])).values()];
  }

  /** Returns what the server of the state store has done for this stored name in the last hour. Only reads. */
  async recentRoles(): Promise<ReadonlySet<string>> {
    const { value, now } = await this.#inStateStore().read(this.#connection.storedName);
    return new Set(recentUses(value, now).flatMap(({ roles }) => roles));
  }

  #inStateStore(): Server['records'] {
    return new Records(() => this.#connection.state('A stored name'), NAME_RECORD);
  }

  /** It works in the background. The calls that need a server report its outage. */
  #recordIfDue(): void {
    if (performance.now() < this.#dueAt) return;
    this.#dueAt = performance.now() + REFRESH_MS;
    this.#recording = Promise.allSettled(this.#servers().map((server) => this.#recordOn(server)));
  }

  /** It writes before it reads, so of two applications that start together, at least one sees the other. */
  async #recordOn(server: Server): Promise<void> {
    const connection = this.#connection;
    const use = await this.#useOf(server);
    await server.records.update(connection.storedName, (stored, { now }) => withUse(stored, use, now));
    for (const { key, message, fix } of await this.#clashesOn(server))
      connection.warnOnce(`The connection "${connection.name}" ${message}. To fix it, ${fix}.`, key);
  }

  async #clashesOn(server: Server): Promise<ClashReport[]> {
    const own = { ...(await this.#useOf(server)), storedName: this.#connection.storedName };
    const { views } = await server.records.list(NAMES_GROUP, MAX_NAMES);
    const all: NamedUse[] = views.flatMap(({ id, value, now }) =>
      recentUses(value, now).map((use) => ({ ...use, storedName: id })),
    );
    return clashesOf(own, all).map((clash) => reportOf(this.#connection, clash, views[0]?.now ?? 0));
  }

  async #useOf({ roles }: Server): Promise<NameUse> {
    this.#namespace ??= await namespaceOf(this.#connection.backend);
    return { namespace: this.#namespace, roles, siblings: this.#siblings };
  }

  #servers(): Server[] {
    const connection = this.#connection;
    const outbox = outboxOf(connection);
    const isOneServer = connection.hasStateStore && outbox?.name === connection.stateStoreName;
    const servers: Server[] = [];
    if (connection.hasStateStore) {
      const records = this.#inStateStore();
      servers.push({ roles: isOneServer ? ['outbox', 'state store'] : ['state store'], records });
    }
    if (outbox !== null && !isOneServer && hasStateStore(outbox.backend)) {
      const store = outbox.backend.stateStore({ isOptional: true });
      const client = new StateClient(store, (message) => connection.warnOnce(message));
      servers.push({ roles: ['outbox'], records: new Records(() => client, NAME_RECORD) });
    }
    return servers;
  }
}

function reportOf({ backend }: QueueConnection, clash: Clash, now: number): ClashReport {
  const { mistake, role, own, other } = clash;
  const option = settingOf(backend, 'storedName');
  const key = [mistake, other.storedName, describe(other.namespace)].join();
  const lastUse = `${formatAge(Math.max(0, now - other.usedAt) / 1_000)} ago`;
  const place = `has the stored name "${own.storedName}" in its ${role}`;
  const work = role === 'outbox' ? 'staged jobs' : 'schedules, batches and waiting jobs';
  const drain =
    'Change a name only after its work has drained, as docs/operations/several-applications.md describes. A name is ' +
    'forgotten an hour after its last use';
  if (mistake === 'two-names') {
    return {
      key,
      message:
        `${place}, but another application used "${other.storedName}" ${lastUse} for queues that look the same ` +
        `(${describe(own.namespace)}). Workers handle only the ${work} of their own stored name`,
      fix: `give both one name with ${option}, if these are the same server. ${drain}`,
    };
  }
  return {
    key,
    message:
      `${place} for its queues (${describe(own.namespace)}), but that name was also used ${lastUse} for other queues ` +
      `(${describe(other.namespace)}). Their workers take each other's ${work}`,
    fix: `give each set of queues its own name with ${option}, in all its producers and workers. ${drain}`,
  };
}

function describe({ driver, ...parts }: Namespace): string {
  return [driver, ...Object.entries(parts).map(([part, value]) => `${part} ${JSON.stringify(value)}`)].join(
    ', ',
  );
}
