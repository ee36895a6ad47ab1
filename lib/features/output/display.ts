// Output is stored exactly, so a display must redact it. That needs the job's secrets, which usually go when the job succeeds.
import { hash } from 'node:crypto';
import type { WireObject } from '../../contract/index.js';
import { isDecryptionError, isLocked, openArguments, tryDecrypt } from '../../encryption/index.js';
import { hideUsualNames, mayHaveSecrets, Secrets } from '../../jobs/index.js';
import type { HeldDelivery, RunningStep } from '../../queue/index.js';
import type { OutputStore, Segment } from './output-store.js';

/** A display reads no further than this. */
const SHOWN = { pages: 5_000, bytes: 256 * 1_024 };
const HIDDEN = '[It may quote a secret, and is hidden. Only queue.job(id).output() returns it.]';
const CUT = '\n[Only the start is shown. queue.job(id).output() returns all of it.]';

/** The last attempt of a job or of one step, for display. Adjacent strings are joined, and other pieces are lines of JSON. */
export interface ShownOutput {
  readonly step: string | null;
  readonly attempt: number;
  readonly text: string;
}

const MARKS = new WeakMap<WireObject, string>();

/** Tells a viewer which secrets a piece may quote: none, those of these arguments, or others, which no viewer knows. */
export function secretsMarkOf({ secrets, job }: HeldDelivery, step?: RunningStep): string | undefined {
  if (step?.isSensitive || secrets.hasMoreThanArguments) return 'other';
  return secrets.hasAny ? MARKS.getOrInsertComputed(job.body.args, markOf) : undefined;
}

/** An operator can retry a job with other arguments. The mark is too short to reveal them. */
function markOf(args: WireObject): string {
  return hash('sha256', JSON.stringify(args)).slice(0, 4);
}

/** `args` are the stored arguments of the job, if any record still has them. */
export async function showOutput(
  store: OutputStore,
  id: string,
  name: string,
  args?: WireObject,
): Promise<ShownOutput[]> {
  const latest = new Map<string | undefined, Segment[]>();
  let [bytes, ending] = [0, ''];
  for await (const page of store.pagesFrom(id, 0)) {
    if (page.number >= SHOWN.pages || bytes >= SHOWN.bytes) {
      ending = CUT;
      break;
    }
    const segments = tryDecrypt(() => store.segmentsOf(id, page));
    if (isDecryptionError(segments)) return [{ step: null, attempt: 1, text: HIDDEN }];
    for (const segment of segments) {
      const earlier = latest.get(segment.step);
      if (earlier?.[0]?.attempt === segment.attempt) earlier.push(segment);
      else latest.set(segment.step, [segment]);
    }
    ({ bytes } = page);
  }
  const { registry, keyring } = store.tracker.connection;
  const definition = registry?.().find(name);
  const opened = args && openArguments(keyring, args);
  // Without its class, the arguments of a job do not tell which of them are sensitive.
  const secrets = definition && opened && !isLocked(opened) ? Secrets.of(definition, opened) : null;
  const textOf = (segments: readonly Segment[]): string | null => {
    const pieces = segments.flatMap((segment) => segment.pieces);
    const knownMark = args && secrets?.hasAny ? markOf(args) : undefined;
    if (segments.some((each) => each.secrets !== undefined && each.secrets !== knownMark)) return null;
    // A secret that spans objects, as in `{ text }`, cannot be redacted.
    if (secrets?.hasAny) return pieces.every(isText) ? secrets.forDisplayOfStart(pieces.join('')) : null;
    if (secrets === null && definition && mayHaveSecrets(definition.args)) return null;
    const breakAfter = (piece: unknown) => (isText(piece) && !piece.endsWith('\n') ? '\n' : '');
    const lineAt = (at: number) =>
      `${breakAfter(pieces[at - 1])}${JSON.stringify(hideUsualNames(pieces[at]))}\n`;
    return pieces.map((each, at) => (isText(each) ? each : lineAt(at))).join('');
  };
  return [...latest.values()].map((segments, index) => {
    const { step = null, attempt } = segments[0] as Segment;
    return { step, attempt, text: (textOf(segments) ?? HIDDEN) + (index === latest.size - 1 ? ending : '') };
  });
}

function isText(piece: unknown): piece is string {
  return typeof piece === 'string';
}
