// @module-tag release
// @module-tag versions
// Each set of plans needs a large backlog.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Backlog, openBacklog } from '../../support/sql/plans/backlog.js';
import { growsOnMariadb, growsOnMysql, MYSQL_PLANS } from '../../support/sql/plans/mysql-plans.js';
import {
  growsForOneJob,
  growsOnPostgresql,
  OF_ONE_JOB,
  POSTGRESQL_PLANS,
} from '../../support/sql/plans/postgresql-plans.js';
import { isTested } from '../../support/servers.js';

/** Filling the tables takes about a minute on a slow machine. */
const FILL_TIMEOUT_MS = 240_000;

const namesOf = <Plans extends object>(plans: Plans): (keyof Plans)[] =>
  Object.keys(plans) as (keyof Plans)[];

describe.runIf(isTested('postgres'))('the plans of the statements on PostgreSQL', () => {
  let backlog: Backlog;
  beforeAll(async () => {
    backlog = await openBacklog('postgresql');
  }, FILL_TIMEOUT_MS);
  afterAll(() => backlog.close());

  const modes = ['force_generic_plan', 'force_custom_plan'];
  const cases = modes.flatMap((mode) => namesOf(POSTGRESQL_PLANS).map((name) => ({ mode, name })));

  it.each(cases)('$name: no backlog is walked or sorted ($mode, no statistics)', async ({ mode, name }) => {
    expect(await growsOnPostgresql(backlog, name, mode)).toEqual([]);
  });

  describe('with statistics', () => {
    beforeAll(async () => {
      await backlog.all('vacuum analyze');
    });

    it.each(cases)('$name: no backlog is walked or sorted ($mode)', async ({ mode, name }) => {
      expect(await growsOnPostgresql(backlog, name, mode)).toEqual([]);
    });
  });

  it.each([
    { name: 'reserve', index: 'kinetis_queue_jobs_ready' },
    { name: 'promote', index: 'kinetis_queue_jobs_due' },
  ] as const)('$name without its index is found out', async ({ name, index }) => {
    const [{ definition }] = (await backlog.all(
      `select pg_get_indexdef('${index}'::regclass) as definition`,
    )) as [{ definition: string }];
    await backlog.all(`drop index ${index}`);
    const grows = await growsOnPostgresql(backlog, name, 'force_generic_plan');
    await backlog.all(definition);
    expect(grows).not.toEqual([]);
  });

  describe('with statistics from before the jobs of a queue were delayed or grouped', () => {
    beforeAll(async () => {
      await backlog.all('delete from kinetis_queue_jobs where state > 0 or seq > 60000');
      await backlog.all("update kinetis_queue_jobs set queue = 'q0', unique_key = null");
      await backlog.all('vacuum full analyze kinetis_queue_jobs');
      await backlog.all(`
        update kinetis_queue_jobs
        set queue = 'q1', unique_key = 'key' || seq, state = 1 + seq / 2 % 2, due_at = due_at + 1e9 + seq / 2 % 2 * 4e15,
          group_name = case when seq / 2 % 2 = 1 then 'g' end, group_state = nullif(seq / 2 % 2, 0)`);
    });

    const ofOneJob = modes.flatMap((mode) => Object.keys(OF_ONE_JOB).map((name) => ({ mode, name })));

    it.each(ofOneJob)('$name: no backlog is walked or sorted ($mode)', async ({ mode, name }) => {
      expect(await growsForOneJob(backlog, name, mode)).toEqual([]);
    });
  });

  describe('after a vacuum under an old snapshot recorded the tables as empty', () => {
    beforeAll(() => backlog.refillAfterVacuum());

    // The others serve operators and retention, and may be slow until the server has analyzed the tables again.
    const ofWorkers = cases.filter(({ name }) => !/[fF]ailed|Excess|[qQ]ueues|scan/.test(name));

    it.each(ofWorkers)('$name: no backlog is walked or sorted ($mode)', async ({ mode, name }) => {
      expect(await growsOnPostgresql(backlog, name, mode)).toEqual([]);
    });
  });
});

const ofMysql = [
  { server: 'mariadb', growsOn: growsOnMariadb, hidden: 'ignored', shown: 'not ignored' },
  { server: 'mysql', growsOn: growsOnMysql, hidden: 'invisible', shown: 'visible' },
] as const;
const tested = ofMysql.filter(({ server }) => isTested(server));

describe.each(tested)('the plans of the statements on $server', ({ server, growsOn, hidden, shown }) => {
  let backlog: Backlog;
  beforeAll(async () => {
    backlog = await openBacklog(server);
  }, FILL_TIMEOUT_MS);
  afterAll(() => backlog.close());

  const cases = namesOf(MYSQL_PLANS).map((name) => ({ name }));

  it.each(cases)('$name: no backlog is walked or sorted (no statistics)', async ({ name }) => {
    expect(await growsOn(backlog, name)).toEqual([]);
  });

  describe('with statistics', () => {
    beforeAll(async () => {
      await backlog.all(
        'analyze table kinetis_queue_jobs, kinetis_queue_failed_jobs, kinetis_queue_outcomes',
      );
    });

    it.each([...cases, { name: 'queues' as const }, { name: 'failedQueues' as const }])(
      '$name: no backlog is walked or sorted',
      async ({ name }) => {
        expect(await growsOn(backlog, name)).toEqual([]);
      },
    );
  });

  it.each([
    { name: 'findJob', index: 'kinetis_queue_jobs_id' },
    { name: 'findDue', index: 'kinetis_queue_jobs_due' },
  ] as const)('$name without its index is found out', async ({ name, index }) => {
    await backlog.all(`alter table kinetis_queue_jobs alter index ${index} ${hidden}`);
    const grows = await growsOn(backlog, name);
    await backlog.all(`alter table kinetis_queue_jobs alter index ${index} ${shown}`);
    expect(grows).not.toEqual([]);
  });
});
