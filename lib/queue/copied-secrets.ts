// A handler often copies one of its secrets into the job that it pushes, whose class may not mark that argument.
import type { WireObject, WireValue } from '../contract/index.js';
import type { CopiedSecrets } from '../encryption/index.js';
import { partsOf } from '../jobs/arguments/schema-output.js';
import { BUFFER_TAG } from '../jobs/arguments/tagged-codec.js';
import {
  type JobDefinition,
  type JobRegistry,
  leavesOf,
  markedValues,
  runningJob,
  textsIn,
  withValuesAt,
} from '../jobs/index.js';

/** A shorter secret counts only as a whole value. It may be a part of any id by chance, which would then be hidden too. */
const MIN_PART_LENGTH = 8;
/** A longer part is not stored a second time. */
const MAX_PART_LENGTH = 2_048;

interface Push {
  readonly definition: JobDefinition;
  readonly target: { readonly registry?: (() => JobRegistry) | undefined };
  readonly group: string | undefined;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Finds the secrets of the running job in the stored arguments of a push. */
export function copiedSecrets(
  { definition, target, group, metadata }: Push,
  args: WireObject,
): CopiedSecrets | undefined {
  const secrets = runningJob()?.secrets;
  // The job of another application may go to workers that have no key.
  if (secrets === undefined || secrets.isEmpty || target.registry?.().find(definition.name) !== definition)
    return undefined;
  // These are stored unencrypted anyway, and searches need them.
  const labels = [group, ...Object.values(metadata)];
  const quotedBy = (text: string): string[] =>
    secrets
      .foundIn(text)
      .filter((secret) => (secret === text || secret.length >= MIN_PART_LENGTH) && !labels.includes(secret));
  const quotes = (value: WireValue): boolean => textsIn(value).some((text) => quotedBy(text).length > 0);
  if (!quotes(Object.values(args))) return undefined;

  const marked = markedValues(definition.args, args).map(({ path }) => ({ path, value: null }));
  // A path is stored unencrypted, so it must not lead through a key that is a secret.
  const isWhole = (object: WireObject): boolean => BUFFER_TAG in object || quotes(Object.keys(object));
  const unmarked = Object.entries(withValuesAt(args, marked) as WireObject).flatMap(([name, value]) =>
    leavesOf(value, [name], isWhole),
  );
  const wholeValues = partsOf(args);
  const parts = textsIn(Object.values(args)).flatMap((text) =>
    quotedBy(text).filter((secret) => !wholeValues.has(secret) && secret.length <= MAX_PART_LENGTH),
  );
  return {
    paths: unmarked.filter(({ value }) => quotes(value)).map(({ path }) => path),
    parts: [...new Set(parts)],
  };
}
