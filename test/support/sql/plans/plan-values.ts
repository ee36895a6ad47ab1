/** Values that statements are explained with: a batch of what the backlog holds (see backlog.ts). */
export interface PlanValues {
  readonly [name: string]: PlanValue;
}

export type PlanValue = string | number | null | readonly (string | number | null)[];

/** The queues of the backlog, and one that has no job. */
const QUEUES = ['empty', 'q0', 'q1', 'q2', 'q3', 'q4'];

/** Every hundredth row is reserved. */
export const HELD = Array.from({ length: 100 }, (_, index) => (index + 1) * 100);

/** Most of the failed jobs. */
export const RANGE: PlanValues = { after: 1_000, last: 39_000 };

export const outcomeIdOf = (seq: number): string => String(seq).padStart(32, '0');

const OUTCOME_IDS = { texts: Array.from({ length: 200 }, (_, index) => outcomeIdOf(77_000 + index)) };
const MIDDLE_OUTCOME = { finishedAt: 5_000, id: outcomeIdOf(50_001), offset: 0 };

/** The statements that read and remove outcomes, on every server. */
export const OUTCOME_PLANS = {
  findStatuses: OUTCOME_IDS,
  listOutcomes: MIDDLE_OUTCOME,
  listOutcomesBrief: { ...MIDDLE_OUTCOME, finishedAt: Number.MIN_SAFE_INTEGER },
  listOutcomesBefore: MIDDLE_OUTCOME,
  listOutcomesBeforeBrief: { ...MIDDLE_OUTCOME, finishedAt: Number.MAX_SAFE_INTEGER },
  oldestOutcomes: {},
  countOutcomes: { texts: QUEUES, limit: 100 },
  removeOutcomes: OUTCOME_IDS,
  mark: { seqs: HELD },
};

/** The statements that read all jobs of some queues, on every server. */
export const SCAN_PLANS = {
  scanRange: { before: 39_000, limit: 1_000, knownSeq: 0, knownAt: 0 },
  scanJobs: { first: 38_000, last: 38_999, isAll: 0, texts: ['q1'], inlineBytes: 2_000 },
  scanGivenJobs: { inlineBytes: 2_000 },
};

/** What statements of every dialect take, in batches as large as the backend makes them. */
export const VALUES: PlanValues = {
  queue: 'q1',
  queues: QUEUES,
  id: 'id77777',
  texts: ['id77777', 'id77778'],
  seq: 77_777,
  serial: 0,
  uniqueKey: 'key77773',
  delayMs: 1_000,
  limit: 50,
  token: 'token',
  leaseSeconds: 90,
  state: 1,
  maxAgeMs: 30 * 24 * 3_600_000,
  countedAt: 0,
};

/** The same value for each of the rows that are held. */
export function forEach<T>(value: T): T[] {
  return HELD.map(() => value);
}
