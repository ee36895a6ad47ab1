import { inSqlPart, type SourceMutants, type SourcePatch, statementsIn } from './mutant.js';

const inJobs = statementsIn('postgresql/jobs');
const inNext = statementsIn('postgresql/jobs-next');
const inFailedJobs = statementsIn('common/failed-jobs');
const inOwnFailedJobs = statementsIn('postgresql/failed-jobs');

/** Matches the row without its token, whichever worker holds it now. */
const withoutToken = (name: string): SourcePatch => inJobs(name, ' and jobs.token = given.token', '');

function caughtBy(title: string): SourceMutants[string]['caughtBy'] {
  return { suite: 'postgresql', cases: [title] };
}

/** Tests that lock a row in another session while the queue's operation runs. */
function caughtWhileHeld(...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: 'test/backends/sql/taken-meanwhile.test.ts', backend: 'postgres', tests };
}

function ackedWithReserve(test: string): SourceMutants[string]['caughtBy'] {
  return { file: 'test/backends/sql/ack-with-reserve.test.ts', backend: 'postgres', tests: [test] };
}

function committed(test: string): SourceMutants[string]['caughtBy'] {
  return { file: 'test/state/commit.test.ts', backend: 'postgres', tests: [test] };
}

export const postgresqlMutants: SourceMutants = {
  'postgresql commits the records of a stale ack': {
    patches: [inNext('next', 'where owner = any (array(select seq from gone))', 'where matches')],
    caughtBy: committed('writes nothing with the ack of a delivery that has ended'),
  },
  'postgresql commits an ack whose records conflict': {
    patches: [inNext('next', 'from found where not matches', 'from found where false')],
    caughtBy: committed('applies only one of the acks of a tick that write one record'),
  },
  'postgresql ignores the token of an ack': {
    patches: [
      inJobs(
        'remove',
        '  and ((seq, token) in (select * from unnest(:seq::bigint[], :token::text[]))) is true\n',
        '  and :token::text[] is not null\n',
      ),
    ],
    caughtBy: caughtBy('stale: ack after a reclaim is stale and changes nothing'),
  },
  'postgresql ignores the token of an ack that goes with a reserve': {
    patches: [inNext('next', 'token = (select :onlyToken::text)', '(select :onlyToken::text) is not null')],
    caughtBy: ackedWithReserve('leave the one job of a batch that another worker holds now'),
  },
  'postgresql ignores the token of a single ack that goes with a reserve': {
    patches: [
      inNext('nextOne', '(token = :onlyToken) is true', ':onlyToken::text is not null'),
      inNext('next', 'token = (select :onlyToken::text)', '(select :onlyToken::text) is not null'),
    ],
    caughtBy: ackedWithReserve('each get their own outcome'),
  },
  'postgresql ignores the tokens of acks that come from several reserves': {
    patches: [inNext('next', 'or (seq, token) in', 'or :onlyToken::text is null or (seq, token) in')],
    caughtBy: ackedWithReserve('match each job with its own token if they come from several reserves'),
  },
  'postgresql waits for what another reserve has in hand': {
    patches: [
      inNext('next', '      for update of waiting skip locked\n', ''),
      inNext('nextOne', '      for update of waiting skip locked\n', ''),
    ],
    caughtBy: caughtWhileHeld('is passed over by a reserve that is asked for together with an ack'),
  },
  'sql lets acks overtake a release': {
    patches: [
      {
        file: 'lib/backends/sql/settle-batches.ts',
        find: 'if (this.#requeuing.size === 0) return;',
        replace: 'if (true) return;',
      },
    ],
    caughtBy: ackedWithReserve('do not include a release, and the reserve waits for it'),
  },
  'postgresql keeps the plans that it made for empty tables': {
    patches: [
      {
        file: 'lib/backends/sql/executor/pg.driver.ts',
        find: 'if (!prepare) return;',
        replace: 'return;',
      },
    ],
    caughtBy: {
      file: 'test/backends/sql/plans-made-early.test.ts',
      backend: 'postgres',
      tests: [
        'soon reads no table from end to end when there is a backlog of which the server has no statistics yet',
      ],
    },
  },
  'postgresql ignores the token of a release': {
    patches: [withoutToken('return')],
    caughtBy: caughtBy('stale: release after a reclaim is stale and changes nothing'),
  },
  'postgresql ignores the token of a failure': {
    patches: [withoutToken('fail')],
    caughtBy: caughtBy('stale: fail after a reclaim is stale and changes nothing'),
  },
  'postgresql ignores the token of a renewal': {
    patches: [withoutToken('extend')],
    caughtBy: caughtBy('stale: extend after a reclaim is stale and changes nothing'),
  },
  'postgresql keeps the token of a job that it releases': {
    patches: [inJobs('return', ',\n  token = null\nfrom unnest', '\nfrom unnest')],
    caughtBy: caughtBy('stale: ack does not reach a job that waits again'),
  },
  'postgresql forgets delayed jobs when it promotes': {
    patches: [inJobs('promote', 'state > 0 and due_at', 'state = 2 and due_at')],
    caughtBy: caughtBy('delays: a delayed job comes when its delay is over, and not before'),
  },
  'postgresql reclaims without counting the attempt': {
    patches: [
      inSqlPart(
        'makeJobReady',
        'case when state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end',
        'attempts',
      ),
    ],
    caughtBy: caughtBy('attempts: a reclaimed lease adds 1 to attempts and 0 to deferrals'),
  },
  'postgresql reserves without locking what it picks': {
    patches: [inJobs('reserve', '    for update of waiting skip locked\n', '')],
    caughtBy: caughtWhileHeld('is passed over by a reserve'),
  },
  'postgresql promotes without locks': {
    patches: [inJobs('promote', '    for update skip locked\n', '')],
    caughtBy: caughtWhileHeld(
      'is left to it where a delay ended: the promoter does not bring it back again',
      'is left to it where a lease ended: the promoter does not bring it back again',
    ),
  },
  'postgresql retries all failed jobs, also one that another retries': {
    patches: [inFailedJobs('lockFailed', ' for update', '')],
    caughtBy: caughtWhileHeld('is left out by a retry of all failed jobs'),
  },
  'postgresql retries a failed job that another retries': {
    patches: [inOwnFailedJobs('retryOneFailed', ' for update', '')],
    caughtBy: caughtWhileHeld('is not retried a second time'),
  },
  'postgresql counts the transitions of a retried job from the start': {
    patches: [inSqlPart('requeueFailed', 'kinetis_next_serial(), 0, 0, 0', '0, 0, 0, 0')],
    caughtBy: caughtBy('failed: a retry starts over with the same job'),
  },
  'postgresql keeps the row of a job that it gives up on': {
    patches: [
      inJobs(
        'fail',
        'delete from kinetis_queue_jobs as jobs\n    using given',
        'update kinetis_queue_jobs as jobs\n    set state = 0, token = null\n    from given',
      ),
    ],
    caughtBy: caughtBy('settlement: a failed job leaves the queue for good'),
  },
  'postgresql stores a job whose unique key is held': {
    patches: [
      inJobs('insert', 'priority, unique_key, kinetis_now(), body', 'priority, null, kinetis_now(), body'),
    ],
    caughtBy: caughtBy('unique: a duplicate of a waiting job is refused with null'),
  },
  'postgresql pushes before it has checked the sequences': {
    patches: [{ file: 'lib/backends/sql/store-batches.ts', find: "purpose: 'push',", replace: '' }],
    caughtBy: {
      file: 'test/backends/sql/sequences.test.ts',
      tests: ['is advanced by a process whose connections move to the copy'],
      backend: 'postgres',
    },
  },
  'postgresql polls without watching the policies': {
    patches: [inSqlPart('pollFacts', 'where row_security_active(relation)', 'where false')],
    caughtBy: {
      file: 'test/backends/sql/row-security.test.ts',
      tests: ['gives only a warning if a policy hides some jobs'],
      backend: 'postgres',
    },
  },
};
