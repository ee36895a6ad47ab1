import * as v from 'valibot';
import { QueuedJob } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import {
  FINISHED_STATES,
  type FinishedJobState,
  isDeletedError,
  isErased,
  type TrackedJobState,
  Tracker,
} from '../tracking/index.js';
import { type Firing, RECENT_RUNS, type ScheduleState, shortError } from './schedule-record.js';

/** Long enough for a yearly schedule. */
const KEPT_MS = 400 * 24 * 3_600_000;

/**
 * One job of a schedule.
 *
 * @publicApi
 */
export interface ScheduleRun {
  /** The job's id. */
  readonly id: string;
  /** Its due time, or the time of `runNow()`. */
  readonly scheduledAt: Date;
  /** `unknown` means that the job's status is gone and that no worker recorded its outcome. */
  readonly state: TrackedJobState | 'unknown';
  readonly finishedAt: Date | null;
  /** Why the latest attempt failed, or why the job could not be pushed. Sensitive arguments are redacted. */
  readonly error: { readonly name: string; readonly message: string } | null;
}

interface Outcome extends Pick<Firing, 'id' | 'at'>, Pick<ScheduleRun, 'error'> {
  readonly state: FinishedJobState;
  readonly finishedAt: number;
}

const OUTCOMES = v.array(
  v.object({ id: v.string(), at: v.number(), state: v.picklist(FINISHED_STATES), finishedAt: v.number() }),
);

/**
 * Keeps the latest outcomes of each schedule for longer than the statuses of its jobs. They have their own record, because a
 * write to the schedule would compete with its firing.
 */
export class ScheduleRuns {
  readonly #connection: QueueConnection;
  readonly #schedules: Records<ScheduleState>;
  readonly #outcomes: Records<readonly Outcome[]>;

  constructor(connection: QueueConnection, schedules: Records<ScheduleState>) {
    this.#connection = connection;
    this.#schedules = schedules;
    this.#outcomes = new Records<readonly Outcome[]>(() => schedules.client, {
      kind: `runs:${connection.storedName}`,
      schema: OUTCOMES,
      storage: () => ({ expires: { inMs: KEPT_MS } }),
    });
  }

  /** Copies the status of a scheduled job that has ended, and ignores other jobs. If that fails, the status still answers. */
  record({ id, body: { schedule } }: QueuedJob): Promise<void> | undefined {
    if (schedule === undefined || !this.#connection.hasStateStore) return undefined;
    return this.#copy(schedule.name, id, schedule.at).catch(() => undefined);
  }

  async remove(name: string): Promise<void> {
    await this.#outcomes.update(name, () => null);
  }

  async eraseError(name: string, jobId: string): Promise<void> {
    await this.#outcomes.update(name, (stored) =>
      stored?.some(({ id, error }) => id === jobId && error)
        ? stored.map((each) => (each.id === jobId ? { ...each, error: null } : each))
        : undefined,
    );
  }

  /** Newest first. */
  async list(name: string, schedule: ScheduleState): Promise<ScheduleRun[]> {
    const { firings = [], lastRunAt, pending } = schedule;
    if (lastRunAt === null && firings.length === 0) return [];
    const outcomes = (await this.#outcomes.read(name)).value ?? [];
    const all = new Map<string, Firing>([...outcomes, ...firings].map((each) => [each.id, each]));
    const runOf = async ({ id, at, failure }: Firing): Promise<ScheduleRun | []> => {
      const kept =
        outcomes.find((each) => each.id === id) ?? (failure && { state: 'failed' as const, ...failure });
      // Only a success is final, because an operator can retry a failed job.
      const status = kept?.state === 'succeeded' ? null : await this.#connection.feature(Tracker).status(id);
      const known = status ?? kept;
      // Its worker is about to store its status.
      if (!known && pending.some(({ body }) => body.id === id)) return [];
      return {
        id,
        scheduledAt: new Date(at),
        state: known?.state ?? 'unknown',
        finishedAt: known?.finishedAt ? new Date(known.finishedAt) : null,
        error: known?.error ? shortError(known.error) : null,
      };
    };
    const runs = newest([...all.values()].filter(({ isDuplicate }) => !isDuplicate));
    return (await Promise.all(runs.map(runOf))).flat();
  }

  async #copy(name: string, id: string, at: number): Promise<void> {
    const tracker = this.#connection.feature(Tracker);
    const [status, known] = await Promise.all([tracker.status(id), this.#outcomes.read(name)]);
    if (!status?.finishedAt || status.state === 'waiting' || status.state === 'running') return;
    // A job can outlive its schedule.
    const isRemoved = async () => (await this.#schedules.read(name)).record === null;
    if (known.record === null && (await isRemoved())) return;
    const { state, finishedAt, error } = status;
    const outcome = { id, at, state, finishedAt: finishedAt.getTime(), error: error && shortError(error) };
    const { value: outcomes } = await this.#outcomes.update(
      name,
      (stored) => newest([outcome, ...(stored ?? []).filter((each) => each.id !== id)]),
      known,
    );
    // This write may have come after the removal of the schedule, or after the deletion of the job.
    if (outcomes?.length === 1 && (await isRemoved())) return this.remove(name);
    const current = error && (await tracker.records.read(id)).value;
    if (current && (isErased(current) || isDeletedError(current.error))) await this.eraseError(name, id);
  }
}

function newest<Run extends Firing>(runs: readonly Run[]): Run[] {
  return runs.toSorted((a, b) => b.at - a.at).slice(0, RECENT_RUNS);
}
