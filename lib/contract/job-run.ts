import * as v from 'valibot';

/** Where a job ran, and for how long. */
export interface JobRun {
  /** The worker's name. */
  readonly worker: string;
  /** The version of the worker's application, or null if it is unknown. */
  readonly appVersion: string | null;
  /** For a running job, it is the time so far. It is null if it is unknown. */
  readonly durationMs: number | null;
}

const STORED_RUN = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ worker: v.string(), appVersion: v.nullable(v.string()), durationMs: v.nullable(v.number()) }),
);

/** Reads the JSON of a run. Returns undefined for anything else. */
export function parseJobRun(json: unknown): JobRun | undefined {
  const { success, output } = v.safeParse(STORED_RUN, json);
  return success ? output : undefined;
}
