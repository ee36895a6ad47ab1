import { inSqlPart, type SourceMutants, type SourcePatch, statementsIn } from './mutant.js';

const inJobs = statementsIn('mysql/jobs');
const inFailedJobs = statementsIn('mysql/failed-jobs');

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/backends/sql/dialects/${name}.ts`, find, replace };
}

function caughtBy(title: string): SourceMutants[string]['caughtBy'] {
  return { suite: 'mariadb', cases: [title] };
}

/** Tests that lock a row in another session while the queue's operation runs. */
function caughtWhileHeld(...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: 'test/backends/sql/taken-meanwhile.test.ts', backend: 'mariadb', tests };
}

export const mysqlMutants: SourceMutants = {
  'mariadb lets the locks of a key reach its neighbours': {
    patches: [
      code('mysql-insert', 'const isFenced = read !== null', 'const isFenced = false && read !== null'),
    ],
    caughtBy: {
      file: 'test/backends/sql/key-deadlocks.test.ts',
      backend: 'mariadb',
      tests: ['do not wait for each other with different keys, and delay no other push: repeatable read'],
    },
  },
  'mariadb ignores the token of an ack': {
    patches: [inJobs('remove', ' and token = :token', '')],
    caughtBy: caughtBy('stale: ack after a reclaim is stale and changes nothing'),
  },
  'mariadb ignores the token of acks that go with a reserve': {
    patches: [inJobs('removeHeld', '\nwhere token = :token', '')],
    caughtBy: {
      file: 'test/backends/sql/ack-with-reserve.test.ts',
      backend: 'mariadb',
      tests: ['leave the one job of a batch that another worker holds now'],
    },
  },
  'mariadb settles what a batch names, whoever holds it': {
    patches: [
      code('mysql-settle', 'const current = entries.filter(applies);', 'const current = entries;'),
      code('mysql-settle', 'return entries.map(applies);', 'return entries.map(() => true);'),
    ],
    caughtBy: caughtBy('stale: release after a reclaim is stale and changes nothing'),
  },
  'mariadb writes what is stale, and says so': {
    patches: [code('mysql-settle', 'const current = entries.filter(applies);', 'const current = entries;')],
    caughtBy: caughtBy('settlement: stale entries of every kind in one batch change nothing'),
  },
  'mariadb keeps the row of a job that has failed': {
    patches: [code('mysql-settle', '[...removals, ...failures]', 'removals')],
    caughtBy: caughtBy('stale: ack after a fail is stale and changes nothing'),
  },
  'mariadb forgets delayed jobs when it promotes': {
    patches: [code('mysql.dialect', 'for (const state of [1, 2])', 'for (const state of [2])')],
    caughtBy: caughtBy('delays: a delayed job comes when its delay is over, and not before'),
  },
  'mariadb reclaims without counting the attempt': {
    patches: [
      inSqlPart(
        'makeJobReady',
        'case when state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end',
        'attempts',
      ),
    ],
    caughtBy: caughtBy('attempts: a reclaimed lease adds 1 to attempts and 0 to deferrals'),
  },
  'mariadb reserves without locking what it picks': {
    patches: [inJobs('pickReady', 'limit :limit\nfor update skip locked;', 'limit :limit;')],
    caughtBy: caughtWhileHeld('is passed over by a reserve'),
  },
  'mariadb promotes without locks': {
    patches: [inJobs('pickDue', '\nfor update skip locked;', ';')],
    caughtBy: caughtWhileHeld(
      'is left to it where a delay ended: the promoter does not bring it back again',
      'is left to it where a lease ended: the promoter does not bring it back again',
    ),
  },
  'mariadb settles what it read without a lock': {
    patches: [inJobs('pickHeld', ' for update /*!80001 of jobs */ nowait', '')],
    caughtBy: caughtWhileHeld(
      'is no longer settled by ack',
      'is no longer settled by release',
      'is no longer settled by defer',
      'is no longer settled by fail',
      'is no longer settled by extend',
    ),
  },
  'mariadb retries a failed job that another retries': {
    patches: [inFailedJobs('lockFailed', '\nfor update /*!80001 of failed */', '')],
    caughtBy: caughtWhileHeld('is not retried a second time'),
  },
  'mariadb counts the transitions of a retried job from the start': {
    patches: [inSqlPart('requeueFailed', 'kinetis_next_serial(), 0, 0, 0', '0, 0, 0, 0')],
    caughtBy: caughtBy('failed: a retry starts over with the same job'),
  },
};
