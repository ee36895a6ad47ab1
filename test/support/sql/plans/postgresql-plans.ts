import { PostgresqlDialect } from '../../../../lib/backends/sql/dialects/postgresql.dialect.js';
import type { SqlValue } from '../../../../lib/backends/sql/executor/sql-executor.js';
import { GROUP_STATEMENTS } from '../../../../lib/backends/sql/groups/statements.generated.js';
import { POSTGRESQL_STATEMENTS } from '../../../../lib/backends/sql/postgresql-statements.generated.js';
import { newJob } from '../files.js';
import { BACKLOG, type Backlog, MOST_ROWS } from './backlog.js';
import {
  forEach,
  HELD,
  OUTCOME_PLANS,
  outcomeIdOf,
  type PlanValue,
  type PlanValues,
  RANGE,
  SCAN_PLANS,
  VALUES,
} from './plan-values.js';

type StatementName = keyof typeof POSTGRESQL_STATEMENTS;

const held = { seq: HELD, token: HELD.map((seq) => `t${seq}`) };

const kept = {
  keptSeq: HELD,
  keptId: HELD.map(outcomeIdOf),
  finishedAt: forEach(1),
  keptMs: forEach(1),
  keptValue: forEach('\x1e[]').join(''),
};

/** The statements whose cost must not grow with the backlog, with the values that differ from the common ones. */
export const POSTGRESQL_PLANS: { readonly [Name in StatementName]?: PlanValues } = {
  probe: {},
  promote: { limit: 500 },
  reserve: {},
  insert: {},
  insertUniformSeveral: {},
  remove: held,
  next: { seq: HELD, tokens: held.token, onlyToken: null },
  nextListed: {
    seq: HELD,
    tokens: held.token,
    onlyToken: null,
    queues: [],
    listed: HELD.map((seq) => seq + 2),
  },
  firstReadyContinued: { limit: 500, rank: 1 },
  firstReady: { limit: 500 },
  // These two may read all rows after their position, but none before it.
  newestRows: { after: BACKLOG - 50, limit: 500 },
  lastSeq: { after: BACKLOG - 50 },
  nextOne: { seq: 100, onlyToken: 't100' },
  nextWatching: { seq: HELD, tokens: held.token, onlyToken: null, watched: VALUES['queues'] ?? [] },
  return: {
    ...held,
    state: forEach(1),
    delayMs: forEach(1_000),
    attempts: forEach(1),
    deferrals: forEach(null),
    graceRounds: forEach(null),
    rank: forEach(null),
  },
  extend: { ...held, ms: forEach(90_000) },
  fail: {
    ...held,
    cause: forEach('error'),
    error: forEach('Error'),
    message: forEach(''),
    stack: forEach(null),
  },
  clearReady: { limit: 1_000 },
  clearDelayed: { limit: 1_000 },
  pruneOldFailed: { limit: 500 },
  pruneManyFailed: { limit: 100, seq: 5_000 },
  failedEnds: {},
  newestExcess: { offset: 7_000 },
  listFailed: { seq: 20_000 },
  listFailedOfQueue: { seq: 20_000 },
  findFailed: { texts: ['failed7777', 'failed7778'] },
  lastFailed: {},
  failedQueues: {},
  oldestFailed: RANGE,
  oldestFailedOfQueue: RANGE,
  lockFailed: { seqs: HELD },
  retryFailed: { seqs: HELD },
  removeFailed: { seqs: HELD },
  forgetFailed: { id: 'failed7777' },
  flushFailed: { limit: 500 },
  flushFailedOfQueue: { limit: 500 },
  findJob: {},
  ping: {},
  countReady: { limit: 100 },
  queues: {},
  removeJob: {},
  promoteJob: {},
  findJobs: {},
  lockJobs: { texts: Array.from({ length: 200 }, (_, index) => `id${77_000 + index}`) },
  removeAll: { seqs: HELD },
  findByKeys: { texts: ['key77773', 'key77774'] },
  rescheduleJob: {},
  scan: { ...RANGE, limit: 1_000 },
  ...SCAN_PLANS,
  bodies: { seqs: HELD },
  clearGiven: { seqs: HELD },
  ...OUTCOME_PLANS,
  lockToMark: { texts: HELD.map((seq) => `id${seq}`) },
  removeKeeping: { ...held, ...kept },
  nextKeeping: { seq: HELD, tokens: held.token, onlyToken: null, ...kept },
  nextOneKeeping: {
    seq: 100,
    onlyToken: 't100',
    id: outcomeIdOf(100),
    finishedAt: 1,
    keptMs: 1,
    value: '[]',
  },
};

interface PlanNode {
  readonly 'Node Type': string;
  readonly 'Relation Name'?: string;
  readonly 'Index Name'?: string;
  readonly 'Actual Rows': number;
  readonly 'Actual Loops': number;
  readonly 'Rows Removed by Filter'?: number;
  readonly 'Rows Removed by Index Recheck'?: number;
  readonly Plans?: readonly PlanNode[];
}

const INSERTS: readonly StatementName[] = ['insert', 'insertUniformSeveral'];

/**
 * Runs a prepared statement, rolls it back, and returns the parts of its plan that grow with the backlog. `mode` is a
 * plan_cache_mode.
 */
export async function growsOnPostgresql(
  backlog: Backlog,
  name: StatementName,
  mode: string,
): Promise<string[]> {
  const { sql, names } = POSTGRESQL_STATEMENTS[name];
  const values: PlanValues = { ...VALUES, ...POSTGRESQL_PLANS[name] };
  const placed = INSERTS.includes(name)
    ? await insertValues(name)
    : names.map((value) => values[value] ?? null);
  return explain(backlog, sql, placed, mode);
}

/** The statements that find or change one job. */
export const OF_ONE_JOB = {
  ...Object.fromEntries(
    (
      ['findJob', 'findJobs', 'lockJobs', 'findByKeys', 'removeJob', 'promoteJob', 'rescheduleJob'] as const
    ).map((name) => [name, POSTGRESQL_STATEMENTS[name]]),
  ),
  ...Object.fromEntries(
    (['groupOfJob', 'removeJob', 'promoteJob', 'rescheduleJob'] as const).map((name) => [
      `grouped ${name}`,
      GROUP_STATEMENTS.postgresql[name],
    ]),
  ),
};

export function growsForOneJob(backlog: Backlog, name: string, mode: string): Promise<string[]> {
  const { sql, names } = OF_ONE_JOB[name];
  return explain(
    backlog,
    sql,
    names.map((value) => VALUES[value] ?? null),
    mode,
    (plan) => [
      ...growing(plan),
      // A plan does not count the entries that it skips inside an index.
      ...nodesOf(plan).flatMap(({ 'Index Name': index = '' }) =>
        /_(ready|due|group)$/.test(index) ? index : [],
      ),
    ],
  );
}

async function explain(
  backlog: Backlog,
  sql: string,
  placed: readonly PlanValue[],
  mode: string,
  judge = growing,
): Promise<string[]> {
  const given = placed.length === 0 ? '' : ` (${placed.map(literal).join(', ')})`;
  await backlog.all(`set plan_cache_mode = ${mode}`);
  await backlog.all(`prepare explained as ${sql}`);
  try {
    return await backlog.undone(async () => {
      const [row] = await backlog.all(`explain (analyze, format json) execute explained${given}`);
      const [{ Plan: plan }] = (row as { 'QUERY PLAN': [{ Plan: PlanNode }] })['QUERY PLAN'];
      return judge(plan);
    });
  } finally {
    await backlog.all('deallocate explained');
  }
}

/** The values that the dialect passes to its insert statement for a hundred jobs, however it packs them. */
async function insertValues(name: StatementName): Promise<readonly PlanValue[]> {
  const given: (readonly SqlValue[])[] = [];
  const session = {
    run: () => Promise.resolve(0),
    all(_: string, values: readonly SqlValue[] = []) {
      given.push(values);
      return Promise.resolve([]);
    },
    atomically: <T>(work: () => Promise<T>) => work(),
  };
  const dialect = new PostgresqlDialect({ prefix: 'kinetis_queue_', schema: null }, null);
  await dialect.insert(
    session,
    forEach(null).map((_, index) =>
      newJob({ uniqueKey: name === 'insert' ? String(index).padStart(64, '0') : null }),
    ),
    { notify: ['mail'] },
  );
  return (given[0] ?? []) as readonly PlanValue[];
}

function literal(value: PlanValue): string {
  if (value === null || typeof value === 'number') return String(value);
  if (typeof value === 'string') return `'${value}'`;
  return `'{${value.map((item) => (typeof item === 'string' ? JSON.stringify(item) : String(item))).join(',')}}'`;
}

function growing(plan: PlanNode): string[] {
  const nodes = nodesOf(plan);
  const scans = nodes.filter((node) => node['Node Type'] === 'Seq Scan' && isOfBacklog(node));
  const sorts = nodes.filter((node) => /Sort/.test(node['Node Type']) && sortsMuch(node));
  const rows = nodes.filter(isOfBacklog).reduce((sum, node) => sum + rowsRead(node), 0);
  return [
    ...scans.map((node) => `a scan of ${node['Relation Name']}`),
    ...sorts.map(() => 'a sort of what was read from a table'),
    ...(rows > MOST_ROWS ? [`${rows} rows read`] : []),
  ];
}

/** Flags reading more table rows than a batch has. Sorting queue names or parameters is harmless. */
function sortsMuch(node: PlanNode): boolean {
  const [sorted] = node.Plans ?? [];
  return (sorted?.['Actual Rows'] ?? 0) > HELD.length && nodesOf(node).some(isOfBacklog);
}

function nodesOf(plan: PlanNode): PlanNode[] {
  return [plan, ...(plan.Plans ?? []).flatMap(nodesOf)];
}

function isOfBacklog(node: PlanNode): boolean {
  return /_(jobs|outcomes)$/.test(node['Relation Name'] ?? '') && node['Node Type'] !== 'ModifyTable';
}

function rowsRead(node: PlanNode): number {
  const dropped = (node['Rows Removed by Filter'] ?? 0) + (node['Rows Removed by Index Recheck'] ?? 0);
  return (node['Actual Rows'] + dropped) * node['Actual Loops'];
}
