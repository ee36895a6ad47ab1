// The breaks of stored formats that a single story must notice. See breaks.mjs.

/** Renames a word everywhere. The package still agrees with itself, but no longer with the data of a release. */
export const renamed = (word) => [new RegExp(`\\b${word}\\b`, 'g'), `${word}2`];
export const upgrade = (setup, release = '0.2.0') => [
  'features.test',
  '-t',
  `upgrade from ${release} on ${setup}$`,
];

/** Changes a stored name, which is a whole string in the code. */
export const relabelled = (name) => [new RegExp(`"${name}"`, 'g'), `"${name}2"`];

const VIEWS = 'what the two versions read';

/** Makes breaks of what a release stores. Only one story runs, and it must fail at the check with this message. */
function storedBy(release, variant = '') {
  return (name, replace, story, message, setup = 'redis') => ({
    name: `${name} of ${release}`,
    replace,
    check: upgrade(setup, release + variant),
    story,
    evidence: `Story ${story}: ${message}`,
  });
}

const [storedBy030, storedBy040, storedBy050, storedBy060] = ['0.3.0', '0.4.0', '0.5.0', '0.6.0'].map(
  (release) => storedBy(release),
);
const encryptedBy060 = storedBy('0.6.0', ' with keys and stored names');

/** Changes the associated data of one kind of ciphertext, where a pattern finds its first word. */
const repurposed = (pattern) => [pattern, 'other $&'];

const renamedTimer = (name) => [new RegExp(`(?<=timerPrefix\\(")${name}"`, 'g'), `${name}2"`];
const BROKER = 'rabbitmq with postgres';

export const STORY_BREAKS = [
  storedBy030('lost journals', relabelled('steps-page'), 'signals', VIEWS),
  storedBy030('lost parked jobs', [/(?<=timerPrefix\(")steps/g, 'runs'], 'children', VIEWS),
  storedBy030(
    'other idempotency keys',
    [/(?<=\{round\}):/g, '/'],
    'interruptedSteps',
    'the idempotency keys',
  ),
  storedBy030('lost cursors', renamed('cursors'), 'interruptedSteps', 'the cursor'),
  storedBy030('lost undos', renamed('hasUndo'), 'keysOfParkedJobs', 'the order of runs'),
  storedBy030(
    'lost outcomes of children',
    relabelled('steps-child'),
    'forgottenChildren',
    'the end of the job',
  ),
  storedBy030(
    'lost queues of parked jobs',
    relabelled('steps-queue'),
    'queuesWithOnlyParkedJobs',
    'the known queues',
    'sqlite',
  ),
  storedBy030('lost replacements', renamedTimer('key'), 'waitingReplacements', 'the replacement'),
  storedBy030(
    'lost replacements in transactions',
    relabelled('key-intent'),
    'replacementsInTransactions',
    'a run of "committed"',
    'postgres',
  ),
  storedBy030('lost keyed jobs on Redis', [/"unique"(?=,?\n)/g, '"uniques"'], 'keyedJobs', VIEWS),
  storedBy030('lost overrides', [/\boverride\//g, 'overrides/'], 'storedOverrides', VIEWS, 'mariadb'),
  storedBy030('lost attempts', renamed('failures'), 'logsAndAttempts', VIEWS),
  storedBy030('misread logs', [/\[at, attempt, text\]/g, '[attempt, at, text]'], 'logsAndAttempts', VIEWS),
  storedBy030('lost metrics', relabelled('hour:'), 'metrics', VIEWS),
  storedBy030('lost monitoring records', [/`monitoring:/g, '`watching:'], 'metrics', VIEWS),
  storedBy030('other BullMQ queue names', [/(?<=\$\{prefix\})--/g, '-'], 'bullQueueNames', VIEWS),
  storedBy030('lost BullMQ logs', relabelled('notes'), 'bullStartedJobs', VIEWS),
  storedBy030('misread BullMQ data', renamed('isText'), 'bullWaitingJobs', VIEWS),
  storedBy030('lost BullMQ deduplications', relabelled('original'), 'bullDeduplications', VIEWS),
  storedBy030('lost BullMQ schedulers', [/"bullmq\/"/g, '"schedulers/"'], 'bullSchedulers', VIEWS),
  storedBy030('lost BullMQ rates', relabelled('window'), 'bullLimits', 'the rest of the window'),
  storedBy040('lost owed undos', renamedTimer('steps-stopped'), 'owedUndos', VIEWS),
  storedBy040('unlisted owed undos', relabelled('steps:owing'), 'owedUndos', VIEWS, 'sqlite'),
  storedBy040(
    'lost flushes of debtors',
    renamed('isUnlisted'),
    'owedUndos',
    'the retry of the flushed job',
    BROKER,
  ),
  storedBy040(
    'lost retries of undos',
    renamed('isRetried'),
    'acceptedUndoRetries',
    'a run of "undo voucher"',
  ),
  storedBy040('lost uncertain steps', renamed('isUncertain'), 'uncertainSteps', 'the debt'),
  storedBy040('lost fresh starts', renamed('startsAfresh'), 'interruptedRounds', 'the end of the job'),
  storedBy040('lost suspensions of children', renamed('isSuspended'), 'suspendedTrees', 'the parked job'),
  storedBy040('lost starts of children', renamed('hasStarted'), 'cancelledChildren', 'job status'),
  storedBy040('lost children of cancelled trees', renamed('child'), 'cancelledTrees', 'the order of runs'),
  storedBy040(
    'lost debts of grandchildren',
    renamed('leftovers'),
    'debtsOfGrandchildren',
    'the order of runs',
  ),
  storedBy040(
    'lost retries of children',
    [/(?<!")\bretried\b/g, 'retried2'],
    'childrenOfUndoneParents',
    'job status',
  ),
  storedBy040(
    'lost marks of sensitive steps',
    renamed('isSensitive'),
    'sensitiveValues',
    'the error of the step',
  ),
  storedBy040(
    'lost values of sensitive steps',
    renamed('exactResult'),
    'sensitiveUndos',
    'the value of the undo',
  ),
  storedBy040(
    'lost retirements of children',
    renamed('isRetired'),
    'retiredChildren',
    'the idempotency keys',
  ),
  storedBy040(
    'lost resumptions of children',
    renamed('resumedAt'),
    'resumedChildren',
    'a run of "print essay"',
  ),
  storedBy040('lost blocked undos', renamed('blockedAt'), 'blockedUndos', VIEWS),
  storedBy040(
    'lost guards of ended jobs',
    renamed('isGuarded'),
    'duplicateWakeUps',
    'the number of runs',
    BROKER,
  ),
  storedBy040('lost failing owners of keys', renamed('isFailing'), 'keysOfFailingJobs', 'the joined job'),
  storedBy040('lost jobs that wait for keys', renamedTimer('key'), 'keysOfUndoingJobs', VIEWS),
  storedBy040('lost owners of keys', renamed('sent'), 'keysOfDebtors', 'The record "kinetis:key:'),
  storedBy040('lost expiries of keys', renamed('startsBy'), 'keysOfExpiredJobs', 'the freed key', BROKER),
  storedBy040(
    'lost duplicates in transactions',
    renamed('drops'),
    'duplicatesInTransactions',
    'the number of runs',
    'postgres',
  ),
  storedBy040('lost unsettled outcomes', relabelled('job-unsettled'), 'unsettledJobs', 'repeats'),
  storedBy040(
    'lost cancellations',
    renamedTimer('cancel'),
    'cancellationsFromElsewhere',
    'a run of',
    'sqlite',
  ),
  storedBy040('lost removals', renamedTimer('removal'), 'interruptedRemovals', 'a run of'),
  storedBy040('lost purges', renamedTimer('purge'), 'interruptedPurges', 'a run of', BROKER),
  storedBy040('lost retirements', renamed('retiredAtCursor'), 'retiredSchedules', VIEWS),
  storedBy040('lost dropped due times', renamed('dropped'), 'blockedSchedules', VIEWS),
  storedBy040('lost error samples', relabelled('recent:'), 'errorSamples', VIEWS),
  storedBy040('lost paces', renamed('pacedRate'), 'pacedRates', VIEWS, BROKER),
  storedBy040('lost BullMQ parents', [/(?<=records\(")parent"/g, 'parent2"'], 'bullFlows', VIEWS),
  storedBy040(
    'misread BullMQ failure rules',
    [/"ignore",(\s+)"drop"/g, '"drop",$1"ignore"'],
    'bullFlows',
    VIEWS,
  ),
  storedBy040(
    'lost failures of BullMQ parents',
    renamed('failsWithChild'),
    'bullFailedFlows',
    'the number of runs',
  ),
  storedBy040('other BullMQ repeat keys', [/"md5"/g, '"sha1"'], 'bullRepeatableJobs', 'the repeatable jobs'),
  storedBy040('lost next runs of BullMQ schedulers', renamed('ahead'), 'bullNextRuns', VIEWS),
  storedBy040('lost BullMQ data updates', relabelled('notes'), 'bullUpdatedData', VIEWS),
  storedBy040(
    'lost BullMQ successors',
    relabelled('successor'),
    'bullSuccessors',
    'a run of "bull successor"',
  ),
  storedBy040('lost BullMQ metrics', relabelled('totals'), 'bullMetrics', VIEWS),
  storedBy050(
    'misread times of inbox rows',
    [/\brunAt - now/g, 'runAt / 1e3 - now'],
    'waitingRows',
    'the jobs',
    'postgres',
  ),
  storedBy050(
    'lost marks of failed inbox rows',
    renamed('inboxRow'),
    'failedRows',
    'the retried row',
    'sqlite',
  ),
  storedBy050(
    'lost columns of failed inbox rows',
    relabelled('inbox row'),
    'failedRows',
    'the retried row',
    'mariadb',
  ),
  storedBy050(
    'lost results of isolated jobs',
    renamed('exactResult'),
    'isolatedJobs',
    'the result of the child',
  ),
  storedBy050('lost failed starts', renamed('failures'), 'longStartHistories', VIEWS),
  storedBy050('lost ends of starts', renamed('hasLatest'), 'cancelledStarts', VIEWS),
  storedBy050('lost starts of parked jobs', renamed('ended'), 'continuedStartHistories', 'Cannot read'),
  storedBy050('lost breakdowns', relabelled('activity:'), 'breakdowns', VIEWS),
  storedBy050('misread breakdowns', [/"runs",(\s+)"runMs"/g, '"runMs",$1"runs"'], 'breakdowns', VIEWS),
  storedBy050(
    'lost runs of failed jobs on SQL',
    [/kinetis-run: /g, 'run: '],
    'breakdowns',
    'the failures of the version',
    'sqlite',
  ),
  storedBy050(
    'lost runs of failed jobs on RabbitMQ',
    renamed('failedRun'),
    'breakdowns',
    'the failures of the version',
    BROKER,
  ),
  storedBy050(
    'lost placed intents',
    relabelled('key-placed'),
    'placedInPausedGroups',
    'job status',
    'postgres',
  ),
  storedBy050(
    'unreadable placed intents',
    renamed('placedJob'),
    'placedInTransactions',
    'the replacement',
    'sqlite',
  ),
  storedBy050('lost placed replacements', renamed('asNext'), 'placedBehindCrashedJobs', 'job status'),
  storedBy060(
    'lost policies of inbox rows',
    renamed('on_duplicate'),
    'replacingRows',
    'the owner of the key',
    'sqlite',
  ),
  storedBy060(
    'lost policies of failed inbox rows',
    renamed('onDuplicate'),
    'failedReplacingRows',
    'the retried row',
    'postgres',
  ),
  encryptedBy060(
    'ignored stored names',
    [/\.storedName \?\? /g, '.otherName ?? '],
    'outboxRows',
    'a run of "plain row"',
    'sqlite',
  ),
  encryptedBy060('other stored names', [/\.storedName(?= \?\? )/g, '$&?.toUpperCase()'], 'schedules', VIEWS),
  encryptedBy060('another cipher', [/aes-256-gcm/g, 'chacha20-poly1305'], 'secretResults', VIEWS),
  encryptedBy060('other ids of keys', relabelled('kinetis-queue key id'), 'secretResults', VIEWS),
  encryptedBy060('lost encrypted arguments', relabelled('#encrypted'), 'secretResults', VIEWS),
  encryptedBy060(
    'unreadable encrypted arguments',
    repurposed(/(?<=`)arguments(?= \$\{JSON)/g),
    'secretArguments',
    'the end of the job',
  ),
  encryptedBy060('lost encrypted results', renamed('Ciphertext'), 'secretResults', VIEWS),
  encryptedBy060(
    'unreadable encrypted results',
    repurposed(/(?<=\bRESULT\S* = ")result/g),
    'secretResults',
    VIEWS,
  ),
  encryptedBy060(
    'unreadable values of steps',
    repurposed(/(?<=`)value of the step/g),
    'sensitiveValues',
    'the end of the job',
  ),
  encryptedBy060('unreadable shown values', repurposed(/(?<=`)shown value of/g), 'signals', VIEWS),
  encryptedBy060(
    'unreadable errors of steps',
    repurposed(/(?<=`)error of the step/g),
    'secretErrors',
    'the end of the job',
  ),
  encryptedBy060('unreadable signals', repurposed(/(?<=`)signal(?= \$\{name)/g), 'signals', 'the parked job'),
  encryptedBy060('unreadable cursors', repurposed(/(?<=cursor: ")cursor/g), 'interruptedSteps', 'a run of'),
  encryptedBy060(
    'unreadable failures',
    repurposed(/(?<=failure: ")failure/g),
    'undosAfterAFailure',
    'job status',
  ),
  encryptedBy060(
    'unreadable errors of children',
    relabelled('error of a child'),
    'secretsOfChildren',
    'the end of the job',
  ),
  encryptedBy060(
    'unreadable secrets of children',
    relabelled('secrets of a child'),
    'secretsOfChildren',
    'the end of the job',
  ),
];
