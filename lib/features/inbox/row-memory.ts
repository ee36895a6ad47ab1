// Estimates, without parsing, how much of the heap a row needs. A few megabytes of JSON can need a gigabyte.
import { getHeapStatistics } from 'node:v8';
import { endOfString, type InboxRow, MAX_BODY_LEVELS } from '../../contract/index.js';
import { collectGarbage, heapLimitBytes, USABLE_HEAP_SHARE } from '../../internal/heap.js';

/**
 * The bytes that each part of a text needs at the peak of a conversion, which holds up to four copies of the arguments. A delivery
 * holds fewer. test/features/inbox/wide-rows.test.ts runs the largest accepted row of each shape.
 */
const BYTES = {
  character: 4,
  value: 64,
  container: 256,
  /** V8 describes each new sequence of keys with a hidden class. */
  newShape: 640,
  /** A tag such as `$buffer` becomes an instance. */
  tag: 384,
  /** V8 stores integer keys in an array, with a slot for each integer that they skip. */
  skippedIndex: 48,
};
/** After a longer gap between two integer keys, V8 uses a dictionary instead. */
const MAX_INDEX_GAP = 1_024;
const MAX_KNOWN_SHAPES = 10_000;
/** Such a character makes V8 store the whole string with two bytes for each character. */
const WIDE_CHARACTER = /[\u0100-\uFFFF]|\\u(?!00)/;

const HEAP_BYTES = heapLimitBytes();
/** A row that needs no more than this is never held back, however full the heap is. */
const NEGLIGIBLE_BYTES = HEAP_BYTES / 50;

/** `busy` means that the row is likely to fit when the worker's running jobs have ended. */
export type HeapRoom = 'enough' | 'busy' | 'too-small';

/** Whether the rows can be converted together. If not, some of them may still fit. */
export function fitTogether(rows: readonly InboxRow[]): boolean {
  return fitsNow(rows.reduce((sum, row) => sum + neededBytesOf(row), 0));
}

export function heapRoomFor(row: InboxRow): HeapRoom {
  const bytes = neededBytesOf(row);
  if (fitsNow(bytes)) return 'enough';
  if (bytes > HEAP_BYTES * USABLE_HEAP_SHARE) return 'too-small';
  collectGarbage();
  if (fitsNow(bytes)) return 'enough';
  return bytes <= HEAP_BYTES / 2 ? 'busy' : 'too-small';
}

export function describeNeed(row: InboxRow): string {
  const [neededMb, heapMb] = [neededBytesOf(row), HEAP_BYTES].map((bytes) => Math.ceil(bytes / 2 ** 20));
  return `args may need ${neededMb} MB of memory, which this worker's heap of ${heapMb} MB has no room for`;
}

function fitsNow(bytes: number): boolean {
  return (
    bytes <= NEGLIGIBLE_BYTES || getHeapStatistics().used_heap_size + bytes <= HEAP_BYTES * USABLE_HEAP_SHARE
  );
}

const estimates = new WeakMap<InboxRow, number>();

function neededBytesOf(row: InboxRow): number {
  return estimates.getOrInsertComputed(row, ({ columns }) => estimateBytes(columns.args ?? ''));
}

/** The keys that an open object has so far: a hash of their sequence, and the highest integer among them. */
interface OpenObject {
  shape: number;
  lastIndex: number;
}

/** The text need not be valid JSON. */
export function estimateBytes(text: string): number {
  let bytes = text.length * BYTES.character * (WIDE_CHARACTER.test(text) ? 2 : 1);
  const shapes = new Set<number>();
  const open: OpenObject[] = [];
  let [stringStart, stringEnd] = [0, 0];
  // The list of open objects must not fill the heap itself. The parser's caller rejects so deep a text.
  for (let at = 0; at < text.length && open.length <= MAX_BODY_LEVELS; at += 1) {
    switch (text[at]) {
      case '"':
        stringStart = at + 1;
        at = stringEnd = endOfString(text, at);
        break;
      case ',':
        bytes += BYTES.value;
        break;
      case '[':
        bytes += BYTES.container;
        break;
      case '{':
        bytes += BYTES.container;
        open.push({ shape: 0, lastIndex: 0 });
        break;
      case '}':
        open.pop();
        break;
      case ':':
        bytes += addKey(open.at(-1), text.slice(stringStart, stringEnd), shapes);
        stringStart = stringEnd;
        break;
    }
  }
  return bytes;
}

/** Adds a key, as it is written, to its object, and returns the bytes that it needs. */
function addKey(object: OpenObject | undefined, key: string, shapes: Set<number>): number {
  if (object === undefined) return 0;
  if (/^\d{1,9}$/.test(key)) {
    const gap = Number(key) - object.lastIndex;
    object.lastIndex = Math.max(object.lastIndex, Number(key));
    return BYTES.container + (gap > 0 && gap <= MAX_INDEX_GAP ? gap * BYTES.skippedIndex : 0);
  }
  for (let at = 0; at <= key.length; at += 1)
    object.shape = (Math.imul(object.shape, 31) + (key.codePointAt(at) ?? 1)) | 0;
  const isKnown = shapes.has(object.shape);
  if (shapes.size < MAX_KNOWN_SHAPES) shapes.add(object.shape);
  return (isKnown ? 0 : BYTES.newShape) + (key.startsWith('$') ? BYTES.tag : 0);
}
