// One record for each stored name lists the connections that have used the name in the last hour.
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import type { LocatedBackend } from '../../contract/index.js';
import type { RecordType } from '../../state/index.js';

export const NAMES_GROUP = 'names';
/** How often a process that keeps using a name says so. */
export const REFRESH_MS = 5 * 60_000;
const KEPT_MS = 60 * 60_000;
const MAX_USES = 20;

/** The parts of a location that are the same behind a pooler or a proxy. Those change hosts and the names of SQL databases. */
const STABLE_PARTS = ['prefix', 'schema', 'virtual host', 'region', 'account'];

/** What a server does for a connection. */
export type Role = 'state store' | 'outbox';

/** A driver, and the stable parts of its location that are known. */
export type Namespace = { readonly driver: string } & Readonly<Record<string, string>>;

/** How the processes of one application use a stored name. */
export interface NameUse {
  readonly namespace: Namespace;
  readonly roles: readonly string[];
  /** The stored names of the application's other connections. */
  readonly siblings: readonly string[];
}

export interface StoredUse extends NameUse {
  /** On the store's clock. */
  readonly usedAt: number;
}

export type NamedUse<Use extends NameUse = StoredUse> = Use & { readonly storedName: string };

/** Two uses that cannot both be right. */
export interface Clash {
  readonly mistake: 'two-names' | 'shared-name';
  readonly role: string;
  readonly own: NamedUse<NameUse>;
  readonly other: NamedUse;
}

const TEXTS = v.array(v.string());

export const NAME_RECORD: RecordType<readonly StoredUse[]> = {
  kind: 'stored-name',
  schema: v.array(
    v.object({
      namespace: v.objectWithRest({ driver: v.string() }, v.string()),
      roles: TEXTS,
      siblings: TEXTS,
      usedAt: v.number(),
    }),
  ),
  storage: () => ({ expires: { inMs: KEPT_MS }, listed: { group: NAMES_GROUP, position: 0 } }),
};

export async function namespaceOf(backend: LocatedBackend): Promise<Namespace> {
  const { driver } = backend;
  const location = Object.entries((await backend.describeLocation?.()) ?? {});
  const stable = driver === 'redis' ? [...STABLE_PARTS, 'database'] : STABLE_PARTS;
  const known = location.filter(([part, value]) => stable.includes(part) && typeof value === 'string');
  return { driver, ...Object.fromEntries(known) };
}

export function recentUses(uses: readonly StoredUse[] | null, now: number): StoredUse[] {
  return (uses ?? []).filter(({ usedAt }) => now - usedAt < KEPT_MS);
}

/** Returns undefined if another process of the application has just written the same. */
export function withUse(
  stored: readonly StoredUse[] | null,
  use: NameUse,
  now: number,
): StoredUse[] | undefined {
  const uses = recentUses(stored, now);
  const same = uses.find((each) => isDeepStrictEqual(each, { ...use, usedAt: each.usedAt }));
  if (same !== undefined && now - same.usedAt < REFRESH_MS) return undefined;
  return [{ ...use, usedAt: now }, ...uses.filter((each) => each !== same)].slice(0, MAX_USES);
}

/**
 * Compares a connection with all uses of one server. A reader such as the CLI does not know the application's other
 * connections, so the recorded uses of the same name and namespace stand for the connection if there are any.
 */
export function clashesOf(connection: NamedUse<NameUse>, all: readonly NamedUse[]): Clash[] {
  const recorded = all.filter(
    ({ storedName, namespace }) =>
      storedName === connection.storedName && !differ(namespace, connection.namespace),
  );
  return (recorded.length > 0 ? recorded : [connection]).flatMap((own) =>
    all.flatMap((other) => {
      const role = own.roles.find((each) => other.roles.includes(each));
      const mistake = mistakeOf(own, other);
      return role === undefined || mistake === null ? [] : [{ mistake, role, own, other }];
    }),
  );
}

function mistakeOf(own: NamedUse<NameUse>, other: NamedUse): Clash['mistake'] | null {
  const areOtherQueues = differ(own.namespace, other.namespace);
  if (own.storedName === other.storedName) return areOtherQueues ? 'shared-name' : null;
  // A custom backend reports no prefix, so all its connections look alike.
  if (areOtherQueues || own.namespace['prefix'] === undefined) return null;
  const isOneApplication = own.siblings.includes(other.storedName) && other.siblings.includes(own.storedName);
  return isOneApplication ? null : 'two-names';
}

/** A part that only one side knows says nothing. */
function differ(first: Namespace, second: Namespace): boolean {
  return Object.entries(first).some(([part, value]) => (second[part] ?? value) !== value);
}
