/** The strings that begin with the first `end` characters of `sample`. */
interface Branch {
  readonly sample: string;
  end: number;
  /** Those characters are one of the strings. */
  isWhole: boolean;
  /** By the character at `end`. */
  children: Map<number, Branch> | undefined;
  /** The strings that have not been compared with `sample` yet. */
  unsorted: string[];
}

/**
 * A radix tree that sorts its strings only as far as a search leads. Adding a string reads one character, so a large set costs
 * little if the searched texts resemble few of its strings. The libraries for multi-pattern search build a node for every
 * character first.
 */
export class PrefixTree {
  readonly #root: Branch = { sample: '', end: 0, isWhole: false, children: undefined, unsorted: [] };

  /** `sufficientLength` characters from the start of a string count as a match. That bounds the cost of a miss. */
  constructor(readonly sufficientLength: number) {}

  add(text: string): void {
    passDown(this.#root, text);
  }

  /** Returns the length of the longest match that begins at `at`, or 0. */
  matchAt(text: string, at: number): number {
    let longest = 0;
    let length = 0;
    let branch: Branch | undefined = this.#root;
    while (branch !== undefined) {
      if (branch.unsorted.length > 0) sort(branch, length);
      length = agreementOf(branch, text, at, length);
      if (length < branch.end) break;
      if (branch.isWhole) longest = length;
      branch = branch.children?.get(text.charCodeAt(at + length));
    }
    return length >= this.sufficientLength ? length : longest;
  }
}

/** How many characters of the branch the text has at `at`. The first `known` of them are not compared. */
function agreementOf({ sample, end }: Branch, text: string, at: number, known: number): number {
  let length = known;
  while (length < end && sample.charCodeAt(length) === text.charCodeAt(at + length)) length += 1;
  return length;
}

/** Passes the unsorted strings one level down. They all share their first `known` characters. */
function sort(branch: Branch, known: number): void {
  const { unsorted } = branch;
  branch.unsorted = [];
  for (const text of unsorted) {
    const length = agreementOf(branch, text, 0, known);
    if (length < branch.end) split(branch, length);
    passDown(branch, text);
  }
}

/** The text begins with all the characters of the branch. */
function passDown(branch: Branch, text: string): void {
  if (text.length === branch.end) return void (branch.isWhole = true);
  const children = (branch.children ??= new Map<number, Branch>());
  const child = children.get(text.charCodeAt(branch.end));
  if (child === undefined) children.set(text.charCodeAt(branch.end), leafOf(text));
  else child.unsorted.push(text);
}

function split(branch: Branch, end: number): void {
  const rest = { ...branch, unsorted: [] };
  branch.children = new Map([[branch.sample.charCodeAt(end), rest]]);
  branch.end = end;
  branch.isWhole = false;
}

function leafOf(text: string): Branch {
  return { sample: text, end: text.length, isWhole: true, children: undefined, unsorted: [] };
}
