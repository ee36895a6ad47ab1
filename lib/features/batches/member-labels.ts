import type { JobTemplate } from '../../state/index.js';
import type { BatchRecords, LabelPage } from './batch-records.js';

/** The labels of this many neighbouring members share a record. */
const PAGE_SIZE = 500;

/** Says which job a member is. Only displays read it, and a producer of version 0.2.0 stores none. */
export interface MemberLabel {
  readonly id: string;
  readonly job: string;
  readonly queue: string;
  readonly isChain: boolean;
  /** The member's name in its flow. */
  readonly name?: string | undefined;
}

export function labelOf({ queue, body }: JobTemplate): MemberLabel {
  return { id: body.id, job: body.class, queue, isChain: body.chain.length > 0, name: body.batch?.name };
}

/** Packs the labels of the members from the number `first` on, by the key of their record. */
export function labelPages(first: number, labels: readonly MemberLabel[]): Map<string, LabelPage> {
  const pages = new Map<string, LabelPage>();
  for (const [place, { id, job, queue, isChain, name }] of labels.entries()) {
    const page = pages.getOrInsert(String(pageOf(first + place)), []);
    let run = page.at(-1);
    if (run?.job !== job || run.queue !== queue || run.isChain !== isChain)
      page.push((run = { first: first + place, job, queue, isChain, ids: [], names: [] }));
    run.ids.push(id);
    if (name !== undefined) run.names.push(name);
  }
  return pages;
}

/**
 * Like `labelPages()`, for the members of one `add()`. They get records of their own, named after their first members, so that
 * the call transfers no earlier labels. Version 0.6.0 appended them to the pages.
 */
export function addedLabels(first: number, labels: readonly MemberLabel[]): Map<string, LabelPage> {
  const pages = labelPages(first, labels).values();
  return new Map(pages.map((page) => [addedKeyOf(page[0]?.first ?? first), page]));
}

/** Returns the stored labels of the given members and of some neighbours, by number. */
export async function readLabels(
  records: BatchRecords,
  batchId: string,
  indexes: readonly number[],
): Promise<Map<number, MemberLabel>> {
  const labels = new Map<number, MemberLabel>();
  const parts = records.parts(batchId, 'labels');
  const read = async (key: string): Promise<void> => {
    for (const { first, ids, names, ...shared } of (await parts.read(key)).value ?? [])
      for (const [place, id] of ids.entries())
        labels.set(first + place, { id, name: names[place], ...shared });
  };
  const readPage = async ([page, wanted]: [number, number[]]): Promise<void> => {
    await read(String(page));
    // The call that added a member may have begun at any earlier number of its page.
    const last = Math.max(...wanted.filter((index) => !labels.has(index)));
    const starts: number[] = [];
    for (let index = page * PAGE_SIZE; index <= last; index += 1) if (!labels.has(index)) starts.push(index);
    await Promise.all(starts.map(addedKeyOf).map(read));
  };
  await Promise.all([...Map.groupBy(indexes, pageOf)].map(readPage));
  return labels;
}

function addedKeyOf(first: number): string {
  return `from-${first}`;
}

function pageOf(index: number): number {
  return Math.floor(index / PAGE_SIZE);
}
