// A job's option `telemetry` is stored under BullMQ's short names.
import { MAX_METADATA_BYTES } from '../../contract/index.js';
import { warnOnce } from '../names/errors.js';
import type { JobsOptions } from './job-options.js';

export interface StoredOptions extends JobsOptions {
  /** `telemetry.metadata` */
  tm?: string | undefined;
  /** `telemetry.omitContext` */
  omc?: boolean | undefined;
}

/** A label can still grow, for example by the id and the due time of a scheduler's run. */
const MAX_TRACED_LABEL_BYTES = MAX_METADATA_BYTES - 512;

export function withStoredContext(opts: JobsOptions): StoredOptions {
  if (!opts.telemetry) return opts;
  const { telemetry, ...others } = opts;
  return { ...others, tm: telemetry.metadata || undefined, omc: telemetry.omitContext };
}

export function withShownContext(opts: StoredOptions): JobsOptions {
  if (opts.tm === undefined && opts.omc === undefined) return opts;
  const { tm, omc, ...others } = opts;
  const telemetry = { ...(tm && { metadata: tm }), ...(omc !== undefined && { omitContext: omc }) };
  return { ...others, telemetry };
}

/** Shortens the context until the label fits. A request can bring any baggage, which must not make its add fail. */
export function withFittingContext<Label extends { readonly opts: StoredOptions }>(label: Label): Label {
  const { tm } = label.opts;
  if (!tm || Buffer.byteLength(JSON.stringify(label)) <= MAX_TRACED_LABEL_BYTES) return label;
  warnOnce(
    `The options and the trace context of a job have more than ${MAX_TRACED_LABEL_BYTES} bytes, so the largest ` +
      'parts of the context are not propagated. Use less baggage.',
  );
  return withFittingContext({ ...label, opts: { ...label.opts, tm: withoutLargestHeader(tm) } });
}

/** OpenTelemetry's context is a JSON object of headers. Any other format can only be dropped as a whole. */
function withoutLargestHeader(context: string): string | undefined {
  if (!String(context).startsWith('{')) return undefined;
  try {
    const headers = Object.entries<unknown>(JSON.parse(context));
    const kept = headers.sort((a, b) => JSON.stringify(a).length - JSON.stringify(b).length).slice(0, -1);
    return kept.length > 0 ? JSON.stringify(Object.fromEntries(kept)) : undefined;
  } catch {
    return undefined;
  }
}
