import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/${name}.ts`, find, replace };
}

function caughtBy(file: string, ...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: `test/features/${file}.test.ts`, tests };
}

const CARRIED = { file: 'test/backends/redis/tracking.test.ts', backend: 'redis' };

export const featureMutants: SourceMutants = {
  'tracking acks a job whose outcome is not recorded': {
    patches: [code('features/tracking/tracked-runs', 'return isFinal ? this', 'return false ? this')],
    caughtBy: caughtBy('tracking/worker', 'requeues a finished job if it lasts for a whole lease'),
  },
  'an ack ignores that its carried outcome was rejected': {
    patches: [
      {
        file: 'lib/backends/redis/scripts/state/parts/commits.lua',
        find: 'if not is_expected then',
        replace: 'if false then',
      },
    ],
    caughtBy: { ...CARRIED, tests: ['does not ack a job that another run has claimed'] },
  },
  'tracking trusts an old claim of a reserve': {
    patches: [code('features/tracking/claim', 'requestedAt > POLL_MS', 'requestedAt > Infinity')],
    caughtBy: {
      ...CARRIED,
      tests: ['does not start a job that was cancelled while the reply to its reserve was late'],
    },
  },
  'tracking runs a job again after its success': {
    patches: [code('features/tracking/job-status', "found.state === 'succeeded' || ", '')],
    caughtBy: caughtBy(
      'tracking/crashes',
      'of a worker leaves a chain that succeeds, with its results and progress',
    ),
    alsoCaughtBy: { simulation: 'outcome-changed' },
  },
  'tracking forgets a cancellation while the job is still queued': {
    patches: [code('features/tracking/job-records', '!isFinished(state) || isQueued', '!isFinished(state)')],
    caughtBy: caughtBy('tracking/worker', 'drops a cancelled job whose delay is longer than the retention'),
  },
  'tracking runs a job again after its recorded failure': {
    patches: [code('features/tracking/message-kind', 'if (failure === undefined)', 'if (true)')],
    caughtBy: caughtBy('once', 'fails without running again, until an operator retries it'),
    alsoCaughtBy: { simulation: 'outcome-changed' },
  },
  'a schedule never repeats the push of a crashed worker': {
    patches: [
      code('features/schedules/schedule-record', '...expiry, due: { inMs: TIMER_LEASE_MS }', '...expiry'),
    ],
    caughtBy: caughtBy(
      'schedules/crashes',
      'finishes the firing of a crashed worker whose schedule no other code declares',
    ),
    alsoCaughtBy: { simulation: 'schedule-stranded' },
  },
  'a schedule keeps only one timing in a rolling deploy': {
    patches: [code('features/schedules/schedule-record', 'isShared && each', 'false && each')],
    caughtBy: caughtBy(
      'schedules/firing',
      'survive a rolling deploy, in which old and new code each fire what they declare',
    ),
  },
  'a pending push does not renew its lease': {
    patches: [code('state/pending-push', 'if (isHeld)', 'if (false)')],
    caughtBy: caughtBy('once', 'pushes each retried member once'),
  },
  'a batch runs a failed job alongside its copy': {
    patches: [code('features/batches/member-failure', 'Date.parse(pushedAt) <= replacedUntil', 'false')],
    caughtBy: caughtBy('once', 'does not run alongside the copy from retry() (tracked: false)'),
  },
  'a batch never repeats the push of a callback': {
    patches: [
      code(
        'features/batches/batch-records',
        'return { expires, listed, notifies, due: afterLease }',
        'return { expires, listed }',
      ),
    ],
    caughtBy: caughtBy(
      'batches/crashes',
      'of a worker leaves a batch that finishes, with each callback once',
    ),
    alsoCaughtBy: { simulation: 'wrong-callback' },
  },
  'a batch forgets its cancellation when it is removed': {
    patches: [code('features/batches/batch-records', 'batch && hasCancelledJobs(batch)', 'false')],
    caughtBy: caughtBy('stranded', 'is freed after a cancellation, which still stops the waiting members'),
  },
  'a batch counts a member without a journal': {
    patches: [
      code(
        'features/batches/batches',
        'assertWritten([await journals.client.write(journals.creationOf(id, reports))]);',
        '',
      ),
    ],
    caughtBy: { simulation: 'batch-stranded' },
  },
  'a flow does not store its results': {
    patches: [code('features/batches/batch-progress', 'storeResults(records, id, batch, results),', '')],
    caughtBy: { simulation: 'wrong-result' },
  },
  'a flow does not repair the push of a released job': {
    patches: [code('features/batches/batch-progress', 'isRepair ? [] :', 'false ? [] :')],
    caughtBy: caughtBy('batches/outages', 'of the queue delays a released job and a callback'),
  },
  'a debounce starts a job while another one of its key runs': {
    patches: [code('features/debounce/debouncer', 'return running && (await', 'return undefined && (await')],
    caughtBy: caughtBy('once', 'of a debounce key, if an operator retries an old one'),
  },
  'a debounce ignores the claim of a cancelled job': {
    patches: [code('features/tracking/job-record', " && value?.state !== 'cancelled'", '')],
    caughtBy: caughtBy('once', 'of a debounce key, if the first is cancelled and outlasts its lease'),
  },
  'a debounce never repeats the push of a crashed worker': {
    patches: [
      code('features/debounce/debounce-record', 'pending?.retryAt ?? waiting?.dueAt', 'waiting?.dueAt'),
    ],
    caughtBy: caughtBy(
      'debounce/worker',
      'loses no push and repeats no finished run after a crash between any two calls',
    ),
    alsoCaughtBy: { simulation: 'stranded' },
  },
  'a replacement evicts a holder that is running': {
    patches: [code('features/keys/holders', 'view !== null && claimLeftMs(view) > 0', 'false')],
    caughtBy: caughtBy('keys/logic', 'runs the last replacement once after a running job (tracked: true)'),
  },
  'the history drops the only copy of an unsettled outcome': {
    patches: [code('features/tracking/claim', 'needsCopy(expected) ? remembered', 'false ? remembered')],
    caughtBy: caughtBy(
      'keys/ownership',
      'does not repeat a job that succeeds and leaves the history before it is settled',
    ),
  },
  'a push takes a key without defeating the push that waits for its ended holder': {
    patches: [code('features/keys/keyed-pushes', 'uncontended(withOwn, view.now)', 'withOwn')],
    caughtBy: caughtBy(
      'keys/ties',
      'accept one job, if the holder was cancelled before its key had a record (no group)',
    ),
  },
  'a retry that does not take place keeps its key': {
    patches: [code('features/keys/failed-jobs', '!isActive(await holders.readStatus(id))', 'false')],
    caughtBy: caughtBy('keys/ties', 'does not delay a replacement that arrived during retryAll()'),
  },
  'a member of a cancelled batch keeps its key': {
    patches: [code('features/keys/ownership', 'isBatchCancelled || ', '')],
    caughtBy: caughtBy('keys/ownership', 'frees the keys of a cancelled batch for a join (tracked: true)'),
  },
  'a worker reports a retry of a job that was replaced': {
    patches: [code('features/keys/key-runs', 'job.body.batch || before === undefined', 'true')],
    caughtBy: caughtBy('keys/cancelled-replacements', 'is not retried if that happens during its attempt'),
  },
  'a replaced job is retried at once after its replacement was cancelled': {
    patches: [code('features/keys/key-runs', 'isRetryOf(view.value.replacedRun, job)', 'false')],
    caughtBy: caughtBy(
      'keys/cancelled-replacements',
      'is not retried if that happens just before its release, and it is delivered again at once',
    ),
  },
  'a job is redelivered and runs after it was replaced': {
    patches: [code('features/keys/key-runs', 'if (!next?.replaces ||', 'if (true ||')],
    caughtBy: caughtBy(
      'keys/races',
      'does not run a replaced job that is redelivered before any timer has removed it',
    ),
  },
  'a job starts although its claim has ended': {
    patches: [code('features/tracking/confirm-claims', 'delivery.durationMs < SHORTEST_CLAIM_MS', 'true')],
    caughtBy: caughtBy('once', 'does not start after its successor'),
  },
  'a late job runs alongside the holder of its key': {
    patches: [code('features/keys/key-runs', 'if (rival?.status)', 'if (false)')],
    caughtBy: caughtBy(
      'keys/logic',
      'frees the key of a purged job after its expiry, and never runs a late job alongside the new one',
    ),
  },
};
