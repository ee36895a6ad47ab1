// The status of a lazy job reads like a record, although none is stored. Its version says where it came from, so that a write
// which expects that version can be sent as the creation of a record. No stored version has a space.
import type { Commit, Mark, StateCheck } from '../contract/index.js';

/** The job runs in this process. Its worker knows not to append an outcome after it has written, so the message needs no mark. */
export const LEASED_VERSION = 'leased here';

export type Origin =
  | { readonly type: 'leased' }
  | { readonly type: 'message'; readonly queue: string; readonly serial: number }
  | { readonly type: 'outcome'; readonly queue: string };

export function messageVersion(queue: string, serial: number): string {
  return `message ${queue} ${serial}`;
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
  const { writes, checks = [], remove } = change;
  const derived = [...writes, ...checks].filter(({ ifVersion }) => isDerived(ifVersion));
  if (derived.length === 0) return change;
  const marks: Mark[] = [];
  for (const { name: id, ifVersion } of derived) {
    const origin = originOf(ifVersion);
    if (origin?.type === 'outcome') return null;
    // The removal checks that the job still waits, and leaves no message to mark.
    if (origin?.type === 'message' && remove?.id !== id)
      marks.push({ id, queue: origin.queue, serial: origin.serial });
  }
  const ifAbsent = <Write extends StateCheck>(write: Write): Write =>
    isDerived(write.ifVersion) ? { ...write, ifVersion: null } : write;
  const deletions = writes.filter(({ ifVersion, put }) => put === null && isDerived(ifVersion));
  return {
    ...change,
    writes: writes.filter((write) => !deletions.includes(write)).map(ifAbsent),
    checks: [...checks, ...deletions].map(ifAbsent),
    marks,
  };
}
