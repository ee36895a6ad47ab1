// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { SQLITE_STATEMENTS } from '../../../lib/backends/sql/sqlite-statements.generated.js';
import { migrated, newJob } from '../../support/sql/files.js';

type StatementName = keyof typeof SQLITE_STATEMENTS;

async function planOf(name: StatementName, analyzed: boolean, length = 200): Promise<string[]> {
  const { backend, orm } = await migrated();
  await backend.store(
    Array.from({ length }, (_, index) => newJob({ queue: `q${index % 3}`, delaySeconds: index % 2 })),
  );
  const connection = orm.em.getConnection();
  if (analyzed) await connection.execute('analyze');
  const statement = SQLITE_STATEMENTS[name].sql.replaceAll('?', 'null');
  const rows: { detail: string }[] = await connection.execute(`explain query plan ${statement}`);
  return rows.map(({ detail }) => detail);
}

/** Walks that grow with the number of jobs, and sorts of them. */
const GROWS = /SCAN (kinetis_queue_)?(jobs|outcomes)|TEMP B-TREE/;

const constantCost: StatementName[] = [
  'insert',
  'probe',
  'promote',
  'reserve',
  'remove',
  'return',
  'extend',
  'clearReady',
  'clearDelayed',
  'fail',
  'pruneOldFailed',
  'pruneManyFailed',
  'failedEnds',
  'newestExcess',
  'listFailed',
  'listFailedOfQueue',
  'findFailed',
  'oldestFailed',
  'oldestFailedOfQueue',
  'retryFailed',
  'removeFailed',
  'forgetFailed',
  'flushFailedOfQueue',
  'findJob',
  'removeJob',
  'promoteJob',
  'findJobs',
  'lockJobs',
  'findByKeys',
  'rescheduleJob',
  'scan',
  'scanRange',
  'scanJobs',
  'scanGivenJobs',
  'bodies',
  'clearGiven',
  'countReady',
  'removeKeeping',
  'findStatuses',
  'listOutcomes',
  'listOutcomesBefore',
  'countOutcomes',
  'removeOutcomes',
  'lockToMark',
  'mark',
];

describe('the plans of the statements on SQLite', () => {
  it.each(['reserve', 'promote', 'pruneOldFailed', 'pruneManyFailed'] as const)(
    '%s has no bare value as its limit, for which SQLite would plan at each call',
    (name) => expect(SQLITE_STATEMENTS[name].sql).not.toMatch(/limit\s+\?/),
  );

  it.each(constantCost.flatMap((name) => [false, true].map((analyzed) => ({ name, analyzed }))))(
    '$name walks no backlog and sorts nothing (statistics: $analyzed)',
    async ({ name, analyzed }) => {
      const plan = await planOf(name, analyzed);
      expect(plan.filter((step) => GROWS.test(step))).toEqual([]);
    },
  );

  it.each([
    'findJob',
    'findJobs',
    'lockJobs',
    'findByKeys',
    'removeJob',
    'promoteJob',
    'rescheduleJob',
  ] as const)('%s walks no backlog with the statistics of a single job', async (name) =>
    expect((await planOf(name, true, 1)).filter((step) => GROWS.test(step))).toEqual([]),
  );

  it('reserve reads the ready jobs of one queue in the order of an index', async () => {
    expect(await planOf('reserve', false)).toContainEqual(
      'SEARCH kinetis_queue_jobs USING COVERING INDEX kinetis_queue_jobs_ready (queue=?)',
    );
  });

  it('count and queues read indexes alone', async () => {
    const plan = [...(await planOf('count', true)), ...(await planOf('queues', true))];
    const onJobs = plan.filter((step) => /^(SEARCH|SCAN) (kinetis_queue_jobs|jobs)\b/.test(step));
    expect(onJobs.length).toBeGreaterThan(0);
    expect(onJobs.filter((step) => !step.includes('USING COVERING INDEX'))).toEqual([]);
  });
});
