// What may grow, and what the test does not run. A name that is not here must run, and must not grow.

/** Counts and searches. They may read the backlog in the scenarios of `COUNTING`. */
export const COUNTS = [
  'count',
  'countOutcomes',
  'countReady',
  'groups/count',
  'groups/largest',
  'groups/pausedGroups',
  'inbox/countInbox',
  'lua/interventions',
  'state/count',
];

/** These find the end of a retained list by reading it, so they must run less often the longer it is. */
export const HOUSEKEEPING = ['state/firstExcess', 'countOutcomes', 'newestExcess'];

/** How many times a statement may read a pile of the large site during any one measurement. */
export const RARE_SCANS: Record<string, number> = {
  ...Object.fromEntries(HOUSEKEEPING.map((name) => [name, 4])),
  // A trim counts the records among the successes whenever it counts the outcomes, whose frequency is judged.
  'state/count': 4,
  // Once a minute, monitoring records the depth of the five backlogs. MariaDB reports each row up to four times.
  countReady: 20,
  // On Redis, each count of that sample reads a few hundred elements.
  'lua/count': 1,
  'lua/state/count': 1,
};

/** The names that need no scenario, by reason. They are still judged if they run. */
export const NOT_RUN: Record<string, string[]> = {
  'It runs at the start, in a migration or for the doctor.': [
    'ascendingIndexes',
    'defaultSchema',
    'durability',
    'findSchema',
    'findTables',
    'lockMigration',
    'unlockMigration',
    'oldSnapshots',
    'plpgsqlUsage',
    'publicGrants',
    'schemaAccess',
    'lua/refusedCommands',
    'lua/state/scan',
    'state/nextKind',
    'state/scan',
  ],
  'It checks the server for a diagnosis, and reads catalogs or a fixed number of rows.': [
    'writeAccess',
    'oldestTransaction',
    'lockHolders',
    'stuckCommit',
    'rowLockHolder',
    'tableLockHolder',
    'sampleJobs',
    'unlockedJobs',
    'jobVersions',
    'policies',
    'sequences',
    'serverId',
  ],
  'It lists or counts jobs for an operator, or for the getters of the BullMQ classes.': [
    'browseReady',
    'browseWaiting',
    'newestReady',
    'newestWaiting',
    'newestFailed',
    'countQueues',
    'state/countGroups',
    'state/listBefore',
    'lua/newest',
    'slice',
    'countLowPriority',
    'groups/browse',
    'groups/browseNearby',
    'lua/browse',
    'lua/countLowPriority',
  ],
  'It reads whole queues in pages of a fixed size, or removes what was found in them.': [
    'scanRange',
    'scanJobs',
    'scanGivenJobs',
    'lua/scanJobs',
    'lua/beginRemoval',
  ],
  'It applies changed limits or a repair to a whole queue, once.': [
    'groups/announceAll',
    'groups/applyRate',
    'groups/wakeAll',
    'groups/markOverride',
    'groups/unmarkOverride',
    'groups/bodyStarts',
    'groups/readJobs',
    'lua/overrideLimits',
  ],
  'It runs only for a row of the inbox that replaces, and reads only postponed rows.': [
    'inbox/listPostponedRows',
  ],
  'It runs only for an erasure. inbox-query-plans.test.ts checks its plan.': [
    'inbox/readRows',
    'inbox/waitForRows',
  ],
  'It runs only under an old snapshot, which has its own test.': [
    'firstReady',
    'lastSeq',
    'newestRows',
    'pickListed',
  ],
  'It needs failed jobs that are days old. server-query-plans.test.ts checks its plan.': [
    'pruneOldFailed',
    'pickOldFailed',
  ],
  'It touches one job by its key, after a conflict with a transaction.': [
    'preventCompletion',
    'removeUncommitted',
    'unstore',
    'lockByKey',
  ],
  'It takes the keys of one push on MySQL or MariaDB. server-query-plans.test.ts checks the plans that read a table.':
    ['takeTurns', 'endTurns', 'keysBetween', 'findFenced', 'moveKeys', 'unstoreFenced'],
  'PostgreSQL does this within another statement.': ['groups/pick', 'serialsOf', 'state/findExpired'],
  'It searches a queue for the jobs that a failover has lost.': ['lua/scanIds'],
  'It runs only for several idle workers of one connection, and reads only sizes and first scores.': [
    'lua/nextStarts',
  ],
  'It runs only for an idle QueueEvents, and reads one index entry of each group.': ['lua/state/hasAny'],
  'On PostgreSQL it runs only under repeatable read or serializable, and finds each record by its key.': [
    'state/findNames',
  ],
  'It runs only for unreadable timers, and finds each by its key.': ['state/postpone', 'lua/state/postpone'],
  'It runs for a duplicate or a removal, and reads one entry for each key that it is given.': [
    'lua/keyHolders',
  ],
  'It keeps the limits of a broker in one record.': ['lua/state/acquire'],
};
