import { type CaughtByTests, type SourceMutants, statementsIn } from './mutant.js';

const NO_CLAIM = 'appends no outcome for a lease without a claim';
const MARKED_ALONE = 'keeps the other outcomes of 5 acks alone, when one is stale: marked';
const MARKED_IN_RESERVE = 'keeps the other outcomes of 5 acks with a reserve, when one is stale: marked';
const ONE_MARKED_IN_RESERVE = 'keeps the other outcomes of 1 acks with a reserve, when one is stale: marked';
const CHANGED = 'creates no record if the message to mark has changed or gone';

function caughtBy(backend: string, test: string): CaughtByTests {
  return { file: 'test/state/outcomes.test.ts', tests: [test], backend };
}

const inNext = statementsIn('postgresql/jobs-next');

export const lazyJobMutants: SourceMutants = {
  'sqlite appends an outcome without a claim': {
    patches: [statementsIn('sqlite/jobs')('remove', "and claim <> ''", 'and true')],
    caughtBy: caughtBy('sqlite', NO_CLAIM),
  },
  'postgresql appends an outcome without a claim': {
    patches: [statementsIn('postgresql/jobs')('removeKeeping', "claim <> ''", 'true')],
    caughtBy: caughtBy('postgres', NO_CLAIM),
  },
  'postgresql appends the outcome of a marked job with a reserve of several': {
    patches: [inNext('next', "claim <> ''", 'true')],
    caughtBy: caughtBy('postgres', MARKED_IN_RESERVE),
  },
  'postgresql appends the outcome of a marked job with a reserve of one': {
    patches: [inNext('nextOne', "claim <> ''", 'true')],
    caughtBy: caughtBy('postgres', ONE_MARKED_IN_RESERVE),
  },
  'mariadb appends an outcome without a claim': {
    patches: [statementsIn('mysql/jobs')('remove', "and claim <> ''", 'and true')],
    caughtBy: caughtBy('mariadb', NO_CLAIM),
  },
  'mariadb appends the outcome of a marked job in a batch': {
    patches: [statementsIn('mysql/jobs')('pickHeld', "claim <> ''", 'true')],
    caughtBy: caughtBy('mariadb', MARKED_ALONE),
  },
  'redis appends an outcome without a claim': {
    patches: [
      {
        file: 'lib/backends/redis/scripts/keep-outcomes.lua',
        find: " and find(locator, 'leased [', 1, true)",
        replace: '',
      },
    ],
    caughtBy: caughtBy('redis', NO_CLAIM),
  },
  'a mark on SQL ignores the serial': {
    patches: [
      {
        file: 'lib/backends/sql/mark-jobs.ts',
        find: " && mark.serial === Number(row['serial'])",
        replace: '',
      },
    ],
    caughtBy: caughtBy('sqlite', CHANGED),
  },
  'a mark on Redis ignores the serial': {
    patches: [
      {
        file: 'lib/backends/redis/scripts/state/parts/mark-job.lua',
        find: ' or found.job[2] ~= serial',
        replace: '',
      },
    ],
    caughtBy: caughtBy('redis', CHANGED),
  },
};
