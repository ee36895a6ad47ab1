// What an erasure does to a batch or flow. Every function is safe to repeat, and ignores a batch that is unknown.
import type { ScannedRecord } from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { inParts } from '../../queue/index.js';
import type { JobTemplate } from '../../state/index.js';
import { isActive, statusOf } from '../tracking/index.js';
import { batchIn, type BatchRecord, CALLBACKS, countsOf, withoutCallbacks } from './batch-record.js';
import {
  BATCH_PREFIX,
  type MemberReport,
  type MemberResult,
  PART_KIND,
  PUSH_LIMIT,
} from './batch-records.js';
import type { Batches } from './batches.js';
import { deleteResults, hasResult } from './flow-results.js';
import { deleteCallbackCopy } from './member-deletion.js';
import { erasedFailure, isErasedMember, type MemberFailure } from './member-failure.js';
import { readLabels } from './member-labels.js';
import { MEMBER, type MemberState, statesCountedAs } from './member-states.js';

const LABELS_AT_ONCE = 500;
const MAY_RUN: readonly MemberState[] = [...statesCountedAs('pending', false), MEMBER.failed];

type Part = Pick<ScannedRecord, 'kind' | 'name' | 'value'>;
type IsSelected = (jobId: string) => boolean;

export interface StoredResults {
  readonly batch: string;
  readonly results: readonly (readonly [index: number, result: MemberResult])[];
}

interface PartData extends StoredResults {
  readonly copies: readonly JobTemplate[];
}

/** Returns the results in a journal, or null for another timer. */
export function resultsInJournal({ name }: Part, stored: unknown): StoredResults | null {
  if (!name.startsWith(BATCH_PREFIX) || !Array.isArray(stored)) return null;
  const [batch = ''] = name.slice(BATCH_PREFIX.length).split(':');
  const reports = stored as readonly MemberReport[];
  return {
    batch,
    results: reports.flatMap(({ index, result }) => (result ? [[index, result] as const] : [])),
  };
}

/** Returns the id of the batch in a timer, if a worker may have stored a member's result or failure since a time. */
export function batchBusySince({ name, value }: Part, since: number): string | null {
  if (!name.startsWith(BATCH_PREFIX)) return null;
  const isBusy = (batch: BatchRecord) =>
    countsOf(batch).pending > 0 || (batch.finishedAt ?? Infinity) >= since;
  return orUndefined(() => isBusy(JSON.parse(value) as BatchRecord)) ? name.slice(BATCH_PREFIX.length) : null;
}

/** Returns the jobs and results in a record, or null if it is not a part that has any. */
export function dataInPart({ kind, name, value }: Part): PartData | 'unreadable' | null {
  const [batch = '', part = '', key] = kind === PART_KIND ? name.split(':') : [];
  if (!['held', 'failure', 'result', 'results'].includes(part)) return null;
  const stored: unknown = orUndefined(() => JSON.parse(value));
  if (typeof stored !== 'object' || stored === null) return 'unreadable';
  if (part === 'held' || part === 'failure') {
    if (!('body' in stored && 'header' in stored)) return 'unreadable';
    return {
      batch,
      copies: isErasedMember(stored as MemberFailure) ? [] : [stored as JobTemplate],
      results: [],
    };
  }
  const byIndex = (part === 'result' ? { [Number(key)]: stored } : stored) as Record<
    string,
    MemberResult | null
  >;
  const results = Object.entries(byIndex).flatMap(([index, result]) =>
    result ? [[Number(index), result] as const] : [],
  );
  return { batch, copies: [], results };
}

/** Keeps the selected callbacks and held members from being pushed. Call it before any member is cancelled. */
export async function dropUnpushed(
  batches: Batches,
  id: string,
  indexes: readonly number[],
  isSelected: IsSelected,
): Promise<void> {
  const { records } = batches;
  const batch = batchIn(await records.find(id));
  if (batch === null) return;
  const selectedAmong = async <Key extends number | (typeof CALLBACKS)[number]>(keys: readonly Key[]) => {
    const held = await Promise.all(keys.map((key) => records.readPart(id, 'held', key)));
    return keys.filter((_, place) => held[place] && isSelected(held[place].body.id));
  };
  const callbacks = await selectedAmong(CALLBACKS);
  if (callbacks.length > 0)
    await batches.progress.update(id, (current) => withoutCallbacks(current, callbacks));
  if (batch.kind !== 'flow') return;
  const held: number[] = [];
  for (const part of inParts(indexes, { maxCount: PUSH_LIMIT })) held.push(...(await selectedAmong(part)));
  // A flow has too few members to overfill a journal, and the end of one of them could release another.
  const reports = held.map((index) => ({ index, state: MEMBER.skipped }));
  if (reports.length > 0) await batches.applyDurably(id, reports);
}

/**
 * Returns the members whose errors or results are still in a journal. Applying that journal here would not be enough: its worker
 * has the same reports in memory, and would store them again after their deletion.
 */
export async function unappliedMembers(batches: Batches, id: string): Promise<Set<number>> {
  const indexes = new Set<number>();
  await batches.applied(id);
  await batches.records.journals.forEach(`journals:${id}`, (_, { value }) => {
    for (const { index, failure, result } of value ?? []) if (failure ?? result) indexes.add(index);
  });
  return indexes;
}

/** Returns those of the selected members whose results another job of their flow may still read. */
export async function neededResults(
  batches: Batches,
  id: string,
  selected: ReadonlySet<number>,
  isSelected: IsSelected,
): Promise<Set<number>> {
  const { records } = batches;
  const batch = batchIn(await records.find(id));
  if (batch?.kind !== 'flow') return new Set();
  const [graph, states] = await Promise.all([records.readGraph(id), records.readStates(id, 0)]);
  // A failed member that was erased or deleted keeps its state, but nothing can retry it.
  const failed = states.indexesOf(MEMBER.failed).filter((index) => !selected.has(index));
  const copies = await Promise.all(failed.map((index) => records.readPart(id, 'failure', index)));
  const gone = selected.union(
    new Set(failed.filter((_, place) => copies[place] && isErasedMember(copies[place]))),
  );
  const goesOn =
    batch.state !== 'cancelled' &&
    MAY_RUN.some((state) => states.indexesOf(state).some((each) => !gone.has(each)));
  // The retry of a failed job releases those that were skipped.
  const mayRun = (index: number) => goesOn && [...MAY_RUN, MEMBER.skipped].includes(states.get(index));
  const read = (await hasOpenCallback(batches, id, batch, isSelected))
    ? selected
    : new Set(graph.filter(({ index }) => !gone.has(index) && mayRun(index)).flatMap(({ after }) => after));
  const candidates = [...selected.intersection(read)];
  const areStored = await Promise.all(candidates.map((index) => hasResult(records, id, index)));
  return new Set(candidates.filter((_, place) => areStored[place]));
}

/** Whether a callback that is not selected has yet to run. It can read all results. */
async function hasOpenCallback(
  { records, tracker }: Batches,
  id: string,
  batch: BatchRecord,
  isSelected: IsSelected,
) {
  for (const name of CALLBACKS) {
    const job = await records.readPart(id, 'held', name);
    if (job === null || isSelected(job.body.id)) continue;
    const state = batch.callbacks[name];
    if (state === 'due' || (state === 'held' && batch.state === 'running')) return true;
    if (isActive(await tracker.records.read(job.body.id))) return true;
  }
  return false;
}

/** Deletes what a batch has of jobs that have ended. The members keep their states. A callback has no index. */
export async function eraseMembers(
  batches: Batches,
  id: string,
  jobs: readonly { readonly id: string; readonly index: number | undefined }[],
): Promise<void> {
  const { records } = batches;
  const indexes = jobs.flatMap(({ index }) => index ?? []);
  const { value: batch } = await records.find(id);
  const eraseCopies = async ({ id: jobId, index }: (typeof jobs)[number]): Promise<unknown> => {
    if (index === undefined) return deleteCallbackCopy(records, id, jobId);
    const key = String(index);
    return Promise.all([
      records.parts(id, 'failure', batch ?? undefined).update(key, (stored) => erasedFailure(jobId, stored)),
      batch?.kind !== 'batch' &&
        records.parts(id, 'held').update(key, (job) => (job?.body.id === jobId ? null : undefined)),
    ]);
  };
  await Promise.all(jobs.map(eraseCopies));
  if (batch?.kind !== 'batch') await deleteResults(records, id, batch ?? undefined, indexes);
}

/** Removes a batch that has nothing left of a job that was not erased. */
export async function removeIfErased(batches: Batches, id: string): Promise<void> {
  const { records, progress } = batches;
  await batches.applied(id);
  const view = await records.find(id);
  if (view.value?.removal === 'started') return records.finishRemoval(id);
  const batch = batchIn(view);
  if (batch === null || (await hasOtherJobs(batches, id, batch))) return;
  // A producer may have added a member since.
  await progress.remove(id, ({ numbered }) => numbered === batch.numbered, view);
}

async function hasOtherJobs({ records, tracker }: Batches, id: string, batch: BatchRecord): Promise<boolean> {
  if (countsOf(batch).pending > 0 || (await hasPartWithData(records, id))) return true;
  for (let first = 0; first < batch.numbered; first += LABELS_AT_ONCE) {
    const length = Math.min(LABELS_AT_ONCE, batch.numbered - first);
    const indexes = Array.from({ length }, (_, place) => first + place);
    const labels = [...(await readLabels(records, id, indexes)).values()];
    const statuses = await Promise.all(
      labels.map(async (job) => statusOf(job.id, await tracker.records.find(job.id))),
    );
    if (statuses.some(Boolean)) return true;
  }
  return false;
}

async function hasPartWithData(records: Batches['records'], id: string): Promise<boolean> {
  for await (const parts of records.pagesOfParts(id)) if (parts.some(hasData)) return true;
  return false;
}

/** The result of a job from version 0.6.0 does not say whose it is, and goes with its flow. */
function hasData(record: Part): boolean {
  const data = dataInPart(record);
  return (
    data === 'unreadable' || Boolean(data?.copies.length || data?.results.some(([, { owner }]) => owner))
  );
}
