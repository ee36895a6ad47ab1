import { type CaughtBy, type SourceMutants, statementsIn } from './mutant.js';
import { NO_SHORTCUT } from './redis.mutants.js';

function caughtBy(backend: string): CaughtBy {
  return {
    file: 'test/backends/conformance/process-clock.test.ts',
    tests: ['is the same for a process whose clock is an hour behind'],
    backend,
  };
}

/** The server's clock is authoritative, so the clock of a client must have no effect. */
export const clockMutants: SourceMutants = {
  'redis promotes by the clock of the process': {
    patches: [
      NO_SHORTCUT,
      {
        file: 'lib/backends/redis/scripts/parts/lease.lua',
        find: "local token, claim = ARGV[3], ARGV.claim or '0'",
        replace:
          "local claim, token, clock_here = ARGV.claim or '0', string.match(ARGV[3], '(.*)@(.*)')\nnow = tonumber(clock_here)",
      },
      {
        file: 'lib/backends/redis/reserves.ts',
        find: "const token = randomText(12, 'base64url');",
        replace: "const token = `${randomText(12, 'base64url')}@${Date.now()}`;",
      },
    ],
    caughtBy: caughtBy('redis'),
  },
  'postgresql promotes by the clock of the process': {
    patches: [
      statementsIn('postgresql/jobs')('promote', '(select kinetis_now())', '(select :now::bigint)'),
      {
        file: 'lib/backends/sql/dialects/postgresql.dialect.ts',
        find: '{ queues: probe.due, limit: PROMOTION_BATCH_SIZE }',
        replace: '{ queues: probe.due, limit: PROMOTION_BATCH_SIZE, now: Date.now() }',
      },
    ],
    caughtBy: caughtBy('postgres'),
  },
  'mariadb lets leases end by the clock of the process': {
    patches: [
      statementsIn('mysql/jobs')('reserve', 'due_at = kinetis_now() + round(', 'due_at = :now + round('),
      {
        file: 'lib/backends/sql/dialects/mysql.dialect.ts',
        find: 'seqsOf(rows), token, leaseSeconds,',
        replace: 'seqsOf(rows), token, leaseSeconds, now: Date.now(),',
      },
    ],
    caughtBy: caughtBy('mariadb'),
  },
};
