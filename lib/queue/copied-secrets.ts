// A handler often copies one of its secrets into the job that it pushes, whose class may not mark that argument.
import type { WireValue } from '../contract/index.js';
import { type JobDefinition, type JobRegistry, runningJob } from '../jobs/index.js';

/** A shorter secret counts only as a whole value. It may be a part of any id by chance, which would then be hidden too. */
const MIN_PART_LENGTH = 8;

interface Push {
  readonly definition: JobDefinition;
  readonly target: { readonly registry?: (() => JobRegistry) | undefined };
  readonly group: string | undefined;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Returns a function that says whether a value of the pushed job quotes a secret of the running job, unless none can. */
export function copyCheckOf({
  definition,
  target,
  group,
  metadata,
}: Push): ((value: WireValue) => boolean) | undefined {
  const secrets = runningJob()?.secrets;
  // The job of another application may go to workers that have no key.
  if (secrets === undefined || secrets.isEmpty || target.registry?.().find(definition.name) !== definition)
    return undefined;
  // These are stored unencrypted anyway, and searches need them.
  const labels = [group, ...Object.values(metadata)];
  const quotes = (value: WireValue): boolean => {
    if (typeof value === 'object') return value !== null && Object.values(value).some(quotes);
    const text = String(value);
    return secrets
      .foundIn(value)
      .some((secret) => (secret === text || secret.length >= MIN_PART_LENGTH) && !labels.includes(secret));
  };
  return quotes;
}
