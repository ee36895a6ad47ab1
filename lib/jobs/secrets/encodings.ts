// A text may quote a secret in an escaped form. A job can have far more secrets than text, so the text is decoded for the search,
// and no secret is encoded.

/** A part of a text, from its first character to the one after its last. */
export type Span = readonly [start: number, end: number];

interface Encoding {
  /** A text without it needs no decoding of this kind. */
  readonly sign: string;
  /** Matches the escaped form of one character. */
  readonly pattern: RegExp;
  readonly decode: (escaped: string) => string;
}

/** An error may quote JSON inside JSON inside a URL. */
const MAX_NESTING = 3;
const MAY_BE_ENCODED = /[%+\\]|''/;

const UTF8_CHARACTER =
  /%[0-7][\da-f]|%[cd][\da-f]%[\da-f]{2}|%e[\da-f](?:%[\da-f]{2}){2}|%f[\da-f](?:%[\da-f]{2}){3}/gi;
/** The first alternative is where `inspect()` splits a string into lines. */
const BACKSLASH_ESCAPE = /\\n['"`] \+\n *['"`]|\\u[\da-fA-F]{4}|\\x[\da-fA-F]{2}|\\./g;
const CONTROL_CHARACTERS: Readonly<Record<string, string>> = {
  n: '\n',
  r: '\r',
  t: '\t',
  b: '\b',
  f: '\f',
  v: '\v',
  0: '\0',
  Z: '\u001A',
};

function fromPercent(escaped: string): string {
  return escaped === '+' ? ' ' : Buffer.from(escaped.replaceAll('%', ''), 'hex').toString();
}

function fromBackslash(escaped: string): string {
  const letter = escaped.charAt(1);
  const isCode = escaped.length > 2 && letter !== 'n';
  if (isCode) return String.fromCharCode(Number.parseInt(escaped.slice(2), 16));
  return CONTROL_CHARACTERS[letter] ?? letter;
}

/** URLs, forms, the strings of JSON, `inspect()` and MySQL, and those of standard SQL. */
const ENCODINGS: readonly Encoding[] = [
  { sign: '%', pattern: UTF8_CHARACTER, decode: fromPercent },
  { sign: '+', pattern: new RegExp(`\\+|${UTF8_CHARACTER.source}`, 'gi'), decode: fromPercent },
  { sign: '\\', pattern: BACKSLASH_ESCAPE, decode: fromBackslash },
  { sign: "''", pattern: /''/g, decode: () => "'" },
];

export function percentDecoded(text: string): string {
  return text.replace(UTF8_CHARACTER, fromPercent);
}

/** Returns a text and each of its decoded forms. */
export function decodedForms(text: string): string[] {
  const forms: string[] = [];
  findInAnyEncoding(text, (form) => {
    forms.push(form);
    return [];
  });
  return forms;
}

/** Calls `find` with a text and with each of its decoded forms. Returns the spans in the text itself, in order and without overlaps. */
export function findInAnyEncoding(text: string, find: (form: string) => Span[]): Span[] {
  if (!MAY_BE_ENCODED.test(text)) return merged(find(text));
  /** The least nesting at which each form was searched. */
  const levels = new Map([[text, 0]]);
  const search = (form: string, level: number): Span[] => {
    let spans = find(form);
    for (const encoding of ENCODINGS) {
      if (level === MAX_NESTING || !form.includes(encoding.sign)) continue;
      const decoded = form.replace(encoding.pattern, encoding.decode);
      if ((levels.get(decoded) ?? Infinity) <= level + 1) continue;
      levels.set(decoded, level + 1);
      const found = search(decoded, level + 1);
      if (found.length > 0) spans = spans.concat(beforeDecoding(found, form, encoding));
    }
    return merged(spans);
  };
  return search(text, 0);
}

/** Returns where the spans of a decoded text are in the `original`. */
function beforeDecoding(spans: readonly Span[], original: string, { pattern, decode }: Encoding): Span[] {
  const escapes = original.matchAll(pattern);
  let next = escapes.next().value;
  let shift = 0;
  const placeOf = (index: number): number => {
    for (; next !== undefined && next.index - shift < index; next = escapes.next().value)
      shift += next[0].length - decode(next[0]).length;
    return index + shift;
  };
  return spans.map(([start, end]) => [placeOf(start), placeOf(end)]);
}

function merged(spans: Span[]): Span[] {
  if (spans.length < 2) return spans;
  const result: [number, number][] = [];
  for (const [start, end] of spans.sort((a, b) => a[0] - b[0])) {
    const last = result.at(-1);
    if (last !== undefined && start < last[1]) last[1] = Math.max(last[1], end);
    else result.push([start, end]);
  }
  return result;
}
