import { UnserializableResultException } from '../../contract/index.js';
import { isDecryptionError, type Keyring } from '../../encryption/index.js';
import { runningJob } from '../../jobs/index.js';
import { exactResultOf } from '../../queue/index.js';
import { assertWritten } from '../../state/index.js';
import type { BatchRecord } from './batch-record.js';
import type { BatchRecords, MemberResult } from './batch-records.js';

/** The results of this many neighbouring jobs share a record, so that a wide flow does not need one for each job. */
const PAGE_SIZE = 64;
/** A longer result has a record of its own. A character has at most three bytes, so a full page fits into a record. */
const MAX_SHARED_CHARACTERS = 4_000;

/** Stores the results of a flow's jobs, by their numbers. The first result of a job wins, so it is safe to repeat. */
export async function storeResults(
  records: BatchRecords,
  id: string,
  batch: BatchRecord,
  results: readonly (readonly [index: number, result: MemberResult])[],
): Promise<void> {
  const pages = new Map<number, Record<number, MemberResult | null>>();
  const writes = [];
  for (const [index, result] of results) {
    const isLarge = JSON.stringify(result).length > MAX_SHARED_CHARACTERS;
    if (isLarge)
      writes.push(records.client.write(records.parts(id, 'result', batch).creationOf(String(index), result)));
    const page = pages.getOrInsert(pageOf(index), {});
    if (!(index in page)) page[index] = isLarge ? null : result;
  }
  assertWritten(await Promise.all(writes));
  await Promise.all(
    [...pages].map(([key, page]) =>
      records.parts(id, 'results', batch).update(String(key), (stored) => ({ ...page, ...stored })),
    ),
  );
}

export async function hasResult(records: BatchRecords, id: string, index: number): Promise<boolean> {
  return index in ((await records.readPart(id, 'results', pageOf(index))) ?? {});
}

export async function deleteResults(
  records: BatchRecords,
  id: string,
  batch: BatchRecord | undefined,
  indexes: readonly number[],
): Promise<void> {
  const without = (page: Readonly<Record<number, MemberResult | null>> | null) => {
    const kept = Object.entries(page ?? {}).filter(([index]) => !indexes.includes(Number(index)));
    if (kept.length === Object.keys(page ?? {}).length) return undefined;
    return kept.length === 0 ? null : Object.fromEntries(kept);
  };
  await Promise.all([
    ...indexes.map((index) => records.parts(id, 'result').update(String(index), () => null)),
    ...[...new Set(indexes.map(pageOf))].map((key) =>
      records.parts(id, 'results', batch).update(String(key), without),
    ),
  ]);
}

/**
 * Returns the results of the given jobs by name, and adds their secrets to `receiver`. The property of a result that is unreadable
 * throws when it is read.
 */
export async function readResults(
  records: BatchRecords,
  id: string,
  indexes: readonly number[],
  receiver = runningJob()?.secrets,
): Promise<Record<string, unknown>> {
  const pages = await Promise.all(
    [...new Set(indexes.map(pageOf))].map((key) => records.readPart(id, 'results', key)),
  );
  const shared: Record<number, MemberResult | null> = Object.assign({}, ...pages);
  const large = indexes.filter((index) => shared[index] === null);
  await Promise.all(
    large.map(async (index) => (shared[index] = await records.readPart(id, 'result', index))),
  );
  const results = {};
  for (const member of indexes.flatMap((index) => shared[index] ?? []))
    Object.defineProperty(results, member.name, {
      ...propertyOf(member, records.keyring, receiver),
      enumerable: true,
      configurable: true,
    });
  return results;
}

/** Throws if the result cannot be decrypted, because the job that needs it must be postponed or fail. */
export function propertyOf(
  member: MemberResult,
  keyring: Keyring,
  receiver = runningJob()?.secrets,
): PropertyDescriptor {
  try {
    if (member.problem !== undefined) throw new UnserializableResultException(member.problem);
    return { value: exactResultOf(member.name, member, keyring, receiver), writable: true };
  } catch (error) {
    if (isDecryptionError(error)) throw error;
    const { message } = error as Error;
    return {
      get(): never {
        throw new UnserializableResultException(`"${member.name}" has no readable result. ${message}`);
      },
    };
  }
}

function pageOf(index: number): number {
  return Math.floor(index / PAGE_SIZE);
}
