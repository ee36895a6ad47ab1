// Output is stored exactly, so a display must redact it. That needs the job's secrets, which usually go when the job succeeds.
import { hash } from 'node:crypto';
import type { WireObject, WireValue } from '../../contract/index.js';
import { isDecryptionError, type Keyring, tryDecrypt } from '../../encryption/index.js';
import { hideUsualNames, type Secrets } from '../../jobs/index.js';
import { displayed, type HeldDelivery, type RunningStep } from '../../queue/index.js';
import { type Pages, type Segment, segmentsOf } from './pages.js';

/** A display reads no further than this. */
const SHOWN = { pages: 5_000, bytes: 256 * 1_024 };
/** No viewer knows the secrets of other jobs and of sensitive steps. */
const NOT_IN_ARGUMENTS = 'other';

/** The start of a job's output, for display. */
export interface ShownOutput {
  /** The last attempt of the job, or of each step. Adjacent strings are joined, and secrets are redacted. */
  readonly parts: readonly {
    readonly step: string | null;
    readonly attempt: number;
    readonly data: readonly WireValue[];
  }[];
  /** Says what is not shown, or is null. */
  readonly note: string | null;
}

/** What a viewer knows of a job. `args` are as they are stored, and `secrets` is null if it cannot tell them. */
export interface Knowledge {
  readonly args: WireObject | undefined;
  readonly secrets: Secrets | null;
}

/** Tells a viewer which secrets the pieces may quote: none, those of these arguments, or others too. */
export function secretsMarkOf(
  { secrets, job }: HeldDelivery,
  step: RunningStep | undefined,
): string | undefined {
  if (step?.isSensitive || secrets.hasMoreThanArguments) return NOT_IN_ARGUMENTS;
  return secrets.isEmpty && !secrets.hasUsualNames ? undefined : markOf(job.body.args);
}

/** An operator can retry a job with other arguments. The mark is too short to reveal them. */
function markOf(args: WireObject): string {
  return hash('sha256', JSON.stringify(args)).slice(0, 4);
}

/** Returns null if the job has no output. */
export async function showOutput(
  pages: Pages,
  keyring: Keyring,
  id: string,
  known: Knowledge,
): Promise<ShownOutput | null> {
  const latest = new Map<string | undefined, Segment[]>();
  let [length, bytes] = [0, 0];
  for (let hasMore = true; hasMore && length < SHOWN.pages && bytes < SHOWN.bytes;) {
    const found = await pages.readFrom(id, length, length);
    hasMore = found.length > 1;
    for (const page of found) {
      if (bytes >= SHOWN.bytes) break;
      const segments = tryDecrypt(() => segmentsOf(keyring, id, page));
      if (isDecryptionError(segments))
        return { parts: [], note: 'It is encrypted, and this process cannot decrypt it.' };
      for (const each of segments) {
        const earlier = latest.get(each.step);
        if (earlier?.[0]?.attempt === each.attempt) earlier.push(each);
        else latest.set(each.step, [each]);
      }
      [length, bytes] = [length + 1, page.bytes];
    }
  }
  if (length === 0) return null;
  const parts = [...latest.values()].flatMap((segments) => shownPart(segments, known) ?? []);
  const isCut = (await pages.readFrom(id, length, 0)).length > 0;
  const notes = [
    parts.length < latest.size &&
      'Output that may quote a secret is hidden, because it cannot be redacted here.',
    isCut && 'Only its start is shown.',
  ].filter(Boolean);
  return {
    parts,
    note: notes.length === 0 ? null : `${notes.join(' ')} queue.job(id).output() returns all of it.`,
  };
}

export function textOfOutput({ data }: ShownOutput['parts'][number]): string {
  return data.map((piece) => (typeof piece === 'string' ? piece : JSON.stringify(piece))).join('\n');
}

/** Returns null if the part must be hidden. */
function shownPart(
  segments: readonly Segment[],
  { args, secrets }: Knowledge,
): ShownOutput['parts'][number] | null {
  const { step = null, attempt } = segments[0] as Segment;
  const marks = new Set(segments.flatMap((each) => each.secrets ?? []));
  const knowsAny = secrets !== null && (!secrets.isEmpty || secrets.hasUsualNames);
  if (knowsAny && args) marks.delete(markOf(args));
  if (secrets === null || marks.size > 0) return null;
  const joined: WireValue[] = [];
  for (const piece of segments.flatMap(({ pieces }) => pieces)) {
    const last = joined.at(-1);
    if (typeof piece === 'string' && typeof last === 'string') joined[joined.length - 1] = last + piece;
    else joined.push(piece);
  }
  // The rest of a secret may not have been written yet.
  const redact = (text: string): string => secrets.withoutCutSecret(secrets.forDisplay(text));
  const data = joined.map((piece) => displayed(hideUsualNames(piece), secrets.forDisplay));
  const texts = [...textsByPath(data).values()];
  // A secret that spans objects, as in `{ text }`, cannot be redacted in place.
  if (texts.some((text) => secrets.forDisplay(text) !== text)) return null;
  return {
    step,
    attempt,
    data: data.map((piece, index) => (index === data.length - 1 ? displayed(piece, redact) : piece)),
  };
}

/** Joins the strings that the pieces have in the same place. */
function textsByPath(value: unknown, path = '', texts = new Map<string, string>()): Map<string, string> {
  if (typeof value === 'string') return texts.set(path, (texts.get(path) ?? '') + value);
  if (typeof value === 'object' && value !== null)
    for (const [key, each] of Object.entries(value))
      textsByPath(each, Array.isArray(value) ? path : `${path}.${key}`, texts);
  return texts;
}
