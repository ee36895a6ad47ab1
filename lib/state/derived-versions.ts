// The status of a lazy job reads like a record, although none is stored. Its version says where it came from, so that a write
// which expects that version can be sent as the creation of a record. No stored version has a space.
import type { Commit, Mark, StateCheck } from '../contract/index.js';

export type Origin =
  | { readonly type: 'leased' | 'message' | 'unclaimed'; readonly queue: string; readonly serial: number }
  | { readonly type: 'outcome'; readonly queue: string };

/** Like `messageVersion()`, for a job that runs in this process. See `Mark.isOwn`. */
export function leasedVersion(queue: string, serial: number): string {
  return `leased ${queue} ${serial}`;
}

export function isLeased(version: string | undefined): boolean {
  return version?.startsWith('leased ') === true;
}

/** See `Mark.isUnclaimed`. */
export function messageVersion(queue: string, serial: number, isUnclaimed: boolean): string {
  return `${isUnclaimed ? 'unclaimed' : 'message'} ${queue} ${serial}`;
}

export function outcomeVersion(queue: string): string {
  return `outcome ${queue}`;
}

export function isDerived(version: string | null | undefined): boolean {
  return version?.includes(' ') === true;
}

/** Returns undefined for the version of a stored or an absent record. */
export function originOf(version: string | null | undefined): Origin | undefined {
  if (!isDerived(version)) return undefined;
  const [type, queue, serial] = String(version).split(' ');
  return { type, queue, serial: Number(serial) } as Origin;
}

/** Returns a commit without derived versions, or null if it changes an outcome, which no commit can do. */
export function withStoredVersions(change: Commit): Commit | null {
  const { writes, checks = [], settle } = change;
  const derived = [...writes, ...checks].filter(({ ifVersion }) => isDerived(ifVersion));
  if (derived.length === 0) return change;
  const marks: Mark[] = [];
  let { remove } = change;
  for (const { name: id, ifVersion } of derived) {
    const origin = originOf(ifVersion);
    if (origin?.type === 'outcome') return null;
    // An ack checks its delivery itself.
    if (origin === undefined || settle !== undefined) continue;
    const { type, queue, serial } = origin;
    if (remove?.id === id) remove = { ...remove, serial };
    else marks.push({ id, queue, serial, isOwn: type === 'leased', isUnclaimed: type === 'unclaimed' });
  }
  const ifAbsent = <Write extends StateCheck>(write: Write): Write =>
    isDerived(write.ifVersion) ? { ...write, ifVersion: null } : write;
  const deletions = writes.filter(({ ifVersion, put }) => put === null && isDerived(ifVersion));
  return {
    ...change,
    writes: writes.filter((write) => !deletions.includes(write)).map(ifAbsent),
    checks: [...checks, ...deletions].map(ifAbsent),
    marks,
    remove,
  };
}
