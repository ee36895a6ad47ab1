import { MYSQL_STATEMENTS } from '../../../../lib/backends/sql/mysql-statements.generated.js';
import { type Backlog, MOST_ROWS } from './backlog.js';
import {
  HELD,
  OUTCOME_PLANS,
  type PlanValue,
  type PlanValues,
  RANGE,
  SCAN_PLANS,
  VALUES,
} from './plan-values.js';

type StatementName = keyof typeof MYSQL_STATEMENTS;

/** Rows that one promotion brings back at most: 500 that were delayed, 500 whose lease ended. */
const PROMOTED = Array.from({ length: 1_000 }, (_, index) => index * 200 + 1);

const given = (values: object): PlanValues => ({
  given: JSON.stringify(HELD.map((seq) => ({ seq, ...values }))),
});

/** The statements whose cost must not grow with the backlog, with the values that differ from the common ones. */
export const MYSQL_PLANS: { readonly [Name in StatementName]?: PlanValues } = {
  probe: { queues: ['none', 'q1', 'q3'], given: JSON.stringify(['none', 'q1', 'q3']) },
  findDue: { limit: 500 },
  pickDue: { seqs: PROMOTED.slice(500) },
  promote: { seqs: PROMOTED },
  pickReady: { earlier: ['none', 'empty'] },
  pickListed: { given: JSON.stringify(HELD.map((seq) => seq + 2)) },
  firstReadyContinued: { limit: 500, rank: 1 },
  firstReady: { limit: 500 },
  newestRows: { given: JSON.stringify(['q1']), after: 1_000, limit: 500 },
  lastSeq: {},
  reserve: { seqs: HELD },
  pickHeld: { given: JSON.stringify(HELD) },
  remove: { seq: 100, token: 't100' },
  removeHeld: { given: JSON.stringify(HELD), token: 't100' },
  removeAll: { given: JSON.stringify(HELD) },
  removeFailed: { given: JSON.stringify(HELD) },
  stored: { ids: HELD.map((seq) => `id${seq}`) },
  return: given({ state: 1, delayMs: 1_000, attempts: 1, deferrals: null, graceRounds: null, rank: null }),
  extend: given({ ms: 90_000 }),
  fail: given({ freshId: 'fresh', cause: 'error', error: 'Error', message: '', stack: null }),
  clearReady: { limit: 1_000 },
  clearDelayed: { limit: 1_000 },
  pickOldFailed: { limit: 500 },
  failedEnds: {},
  newestExcess: { offset: 7_000 },
  pickManyFailed: { seq: 5_000, limit: 500 },
  listFailed: { seq: 20_000 },
  listFailedOfQueue: { seq: 20_000 },
  findFailed: { texts: ['failed7777', 'failed7778'] },
  lastFailed: {},
  countReady: { limit: 100 },
  oldestFailed: RANGE,
  oldestFailedOfQueue: RANGE,
  lockFailed: { given: JSON.stringify(HELD) },
  lockKeys: { given: JSON.stringify(HELD.map((seq) => ['q3', `key${seq + 3}`])) },
  retryFailed: { given: JSON.stringify(HELD) },
  forgetFailed: { id: 'failed7777' },
  flushFailed: { limit: 500 },
  flushFailedOfQueue: { limit: 500 },
  findJob: {},
  removeJob: {},
  promoteJob: {},
  findJobs: {},
  lockJobs: { given: JSON.stringify(HELD.map((seq) => `id${seq}`)) },
  findByKeys: { texts: ['key77773', 'key77774'] },
  lockByKey: {},
  keysBetween: { low: 'key1', high: 'key9' },
  findFenced: { ids: HELD.map((seq) => `id${seq}`), keys: ['key77773'] },
  moveKeys: { seqs: HELD, keys: HELD.map((seq) => `moved${seq}`) },
  unstoreFenced: { seqs: HELD },
  rescheduleJob: {},
  scan: { ...RANGE, limit: 1_000 },
  ...SCAN_PLANS,
  bodies: { seqs: HELD },
  clearGiven: { seqs: HELD },
  ...OUTCOME_PLANS,
  lockToMark: { given: JSON.stringify(HELD.map((seq) => `id${seq}`)) },
  removeKeeping: { seq: 100, token: 't100' },
  removeHeldKeeping: { given: JSON.stringify(HELD), token: 't100', keptSeq: HELD },
};

interface TableNode {
  readonly table_name: string;
  readonly access_type: string;
  readonly table_function?: string;
  readonly r_rows?: number | null;
  readonly r_loops?: number;
}

/** Runs a statement, rolls it back, and returns the parts of its plan that grow with the backlog. */
export async function growsOnMariadb(backlog: Backlog, name: StatementName): Promise<string[]> {
  const [row] = await backlog.undone(() => backlog.all(`analyze format=json ${textOf(name)}`));
  return growing(JSON.parse((row as { ANALYZE: string }).ANALYZE));
}

/** The same by the session's counters: MySQL analyzes no update or delete of a single table. */
export async function growsOnMysql(backlog: Backlog, name: StatementName): Promise<string[]> {
  const readSoFar = async (): Promise<number> => {
    const counters = (await backlog.all("show session status like 'Handler_read%'")) as { Value: string }[];
    return counters.reduce((sum, { Value }) => sum + Number(Value), 0);
  };
  const before = await readSoFar();
  await backlog.undone(() => backlog.all(textOf(name)));
  const rows = (await readSoFar()) - before;
  return rows > MOST_ROWS ? [`${rows} rows read`] : [];
}

function textOf(name: StatementName): string {
  const { sql, names } = MYSQL_STATEMENTS[name];
  const values: PlanValues = { ...VALUES, ...MYSQL_PLANS[name] };
  let place = 0;
  // MariaDB cannot analyze a statement that starts with `set statement`.
  return sql
    .replace(/^\/\*M!.*?\*\//, '')
    .replaceAll('?', () => literal(values[names[place++] ?? ''] ?? null));
}

function literal(value: PlanValue): string {
  if (value === null || typeof value === 'number') return String(value);
  return typeof value === 'string' ? `'${value}'` : value.map(literal).join(', ');
}

function growing(plan: unknown): string[] {
  const tables = found<TableNode>(plan, (node) => 'table_name' in node);
  const stored = tables.filter((table) => table.table_function === undefined);
  const walks = stored.filter(({ access_type }) => access_type === 'ALL');
  // Beside a list that the statement was given, rows are put in the order of that list's.
  const sorts = stored.length < tables.length ? [] : found(plan, (node) => 'filesort' in node);
  const rows = rowsRead(stored);
  return [
    // The rows of a derived table count below.
    ...walks.map(({ table_name }) => `a scan of ${table_name}`).filter((text) => !text.includes('<derived')),
    ...sorts.map(() => 'a sort'),
    ...(rows > MOST_ROWS ? [`${rows} rows read`] : []),
  ];
}

function rowsRead(tables: readonly TableNode[]): number {
  return tables.reduce((sum, { r_rows, r_loops }) => sum + (r_rows ?? 0) * (r_loops ?? 0), 0);
}

/** All objects in the plan that match. */
function found<T = object>(plan: unknown, isSo: (node: object) => boolean): T[] {
  if (typeof plan !== 'object' || plan === null) return [];
  const within = Object.values(plan).flatMap((part) => found<T>(part, isSo));
  return isSo(plan) ? [plan as T, ...within] : within;
}
