import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/worker/${name}.ts`, find, replace };
}

function caughtBy(file: string, ...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: `test/worker/${file}.test.ts`, tests };
}

export const workerMutants: SourceMutants = {
  'a worker acks before it runs': {
    patches: [
      code(
        'delivery/delivery',
        "      this.#state = 'running';\n",
        "      this.#state = 'running';\n      await this.#context.sender.send(this, SUCCEED, () => undefined);\n",
      ),
    ],
    caughtBy: caughtBy(
      'one-transition',
      'the order of a delivery is scope, telemetry, handler, settlement, report, disposal',
    ),
    alsoCaughtBy: { scenario: 'worker-killed', target: 'redis', seed: 1, rules: ['lost'] },
  },
  'a paused worker keeps the jobs that wait for a slot': {
    patches: [code('fetch/fetch-loop', 'holdsNone || isDropped(queue)', 'false')],
    caughtBy: caughtBy('chunks', 'whose slot another job has taken is requeued by a pause'),
  },
  'a pause does not wait for jobs that are about to start': {
    patches: [code('fetch/fetch-loop', 'each.isStarting &&', 'false &&')],
    caughtBy: caughtBy('changes', 'let no job start after a pause when state.write takes 500 ms'),
  },
  'a worker puts back a backlog of unknown jobs one at a time': {
    patches: [code('fetch/skimming', 'this.#inARow >= IN_A_ROW', 'false')],
    caughtBy: caughtBy(
      'crowded-queues',
      'a worker soon gets through unknown jobs to its own job on the queue low',
    ),
  },
  'a backlog does not lengthen the delays of its jobs': {
    patches: [code('fetch/source', 'isFull || isHeldBack', 'false')],
    caughtBy: caughtBy(
      'crowded-queues',
      'a worker that must fetch one job at a time gets through unknown jobs too',
    ),
  },
  'a chunk mixes groups': {
    patches: [code('chunks/chunks', "group ?? ''", "''")],
    caughtBy: caughtBy('chunks', 'never mixes groups, and holds few jobs however many groups wait'),
  },
  'a worker settles twice': {
    patches: [
      code(
        'delivery/settlement',
        '.then((first) => {',
        '.then(() => settler.attempt(job, settlement, stored)).then((first) => {',
      ),
    ],
    caughtBy: caughtBy(
      'one-transition',
      'a job that returns is acked, reported as succeeded, and its scope disposed after that',
    ),
  },
  'a worker repeats an unfenced settlement whose reply was lost': {
    patches: [code('delivery/settlement', 'changedNothing || backend.capabilities.fencedSettlement', 'true')],
    caughtBy: caughtBy('settlement', 'without a fence, only what was never sent is repeated: request lost'),
  },
  'a worker trusts a stale reply after the lease': {
    patches: [code('delivery/settlement', 'performance.now() < lease.endsAt', 'true')],
    caughtBy: caughtBy(
      'settlement',
      'a stale reply to a repeat proves nothing once the lease could have ended',
    ),
  },
  'a worker takes a settlement without a response for applied': {
    patches: [code('delivery/settlement', "return { status: 'unknown', error };", 'return APPLIED;')],
    caughtBy: caughtBy(
      'settlement',
      'a release without a response is reported as unknown and sent once only',
    ),
  },
  'a worker reports a stale settlement as a success': {
    patches: [code('delivery/settlement', 'if (unconfirmed === null)', 'if (false)')],
    caughtBy: caughtBy('settlement', 'a stale release is only reported as lost, and the worker goes on'),
  },
  'a worker spends an attempt on a job that it requeues': {
    patches: [
      code(
        '../queue/settler',
        'releaseOf(job, verdict.delaySeconds, {})',
        'releaseOf(job, verdict.delaySeconds, { attempts: header.attempts + 1 })',
      ),
    ],
    caughtBy: caughtBy(
      'stop',
      'a forced stop aborts the signal, requeues the job with its attempt unspent, and ends with 1',
    ),
  },
  'a worker does not wait for what runs when it stops': {
    patches: [code('queue-worker', '    await this.#idle();\n', '')],
    caughtBy: caughtBy('stop', 'a stop does not end the run before what runs has ended'),
  },
  'a worker loses what a reserve brings after a stop': {
    patches: [
      code(
        'queue-worker',
        'if (item instanceof QueuedJob) {',
        'if (this.stopping) return;\n        if (item instanceof QueuedJob) {',
      ),
    ],
    caughtBy: caughtBy('stop', 'what a reserve in flight brings after a stop still runs'),
  },
  'a worker takes one more job after it was asked to stop': {
    patches: [
      code(
        'fetch/fetch-loop',
        'while (!signal.aborted) {',
        'for (let n = 0; !signal.aborted || n++ < 3; ) {',
      ),
      code(
        'fetch/fetch-loop',
        '    if (signal.aborted) return null;\n',
        '    if (signal.aborted) await slots.empty(() => false);\n',
      ),
      code('fetch/poller', '    this.#closed.abort();\n', ''),
    ],
    caughtBy: caughtBy('stop', 'a stop lets what runs finish and settle, and takes nothing new'),
  },
  'a worker renews a lease after the ack': {
    patches: [code('delivery/lease', '    this.#hasEnded = true;\n', '')],
    caughtBy: caughtBy(
      'timeouts',
      'the lease is renewed while a handler has its grace, and not after the settlement',
    ),
  },
  'a worker settles while a renewal is in flight': {
    patches: [code('delivery/delivery', '    if (renewal !== undefined) await renewal;\n', '')],
    caughtBy: caughtBy('lease-renewal', 'no renewal is in flight when the settlement is sent'),
  },
  'a worker renews no lease': {
    patches: [code('delivery/lease', 'if (now >= this.#nextRenewal) void this.#renew();', '')],
    caughtBy: caughtBy(
      'lease-renewal',
      'a rival finds nothing while the lease is renewed, and the job once it is not',
    ),
  },
  'a worker does not abort a handler whose lease is lost': {
    patches: [code('delivery/lease', 'this.#holder.abort(new LeaseLostException(message, { cause }));', '')],
    caughtBy: caughtBy(
      'lease-renewal',
      'a renewal that is stale aborts the signal at once; the outcome still goes to the backend',
    ),
  },
  'a worker counts a renewal from its response': {
    patches: [
      code(
        'delivery/lease',
        '      this.#endsAt = endsAt;\n',
        '      this.#endsAt = performance.now() + extensionMs;\n',
      ),
    ],
    caughtBy: caughtBy(
      'lease-renewal',
      'a response that comes late moves the end of the lease only as far as its renewal was sent',
    ),
  },
  'a worker ends when its server is lost': {
    patches: [
      code('fetch/fetch-loop', 'performance.now() < giveUpAt && (await this.#backOff(error));', 'false;'),
    ],
    caughtBy: caughtBy(
      'lost-server',
      'a server that is lost while the worker polls is waited for, and the worker goes on',
    ),
  },
  'a worker drops what was sent to it when its consumer is lost': {
    patches: [
      code(
        'fetch/fetch-loop',
        'if (this.#sources.hasFailed || this.#sources.isChanging) {',
        'if (this.#sources.hasFailed || this.#sources.isChanging) {\n      (waiting.all() as unknown[]).length = 0;',
      ),
    ],
    caughtBy: caughtBy(
      'consumer-lost',
      'a consumer that its server cancels leaves its deliveries: they are settled, and one waiting is run',
    ),
  },
  'a worker runs what was lost before it began': {
    patches: [code('delivery/delivery', 'if (job.lost?.aborted === true) {', 'if (false) {')],
    caughtBy: caughtBy(
      'lost-channel',
      'a delivery that was lost before it began is not run, and is reported as lost',
    ),
  },
  'a worker runs more than it has slots for': {
    patches: [code('fetch/waiting-area', 'this.#slots.free > 0', 'this.#slots.free >= 0')],
    caughtBy: caughtBy(
      'consumer-slots',
      'an abandoned handler keeps its slot: what the server sends beyond that waits, and runs when one is free',
    ),
  },
  'a worker runs a job that crashes it for ever': {
    patches: [code('crashes/crash-limit', 'if (attemptsLeft < 0) {', 'if (false) {')],
    caughtBy: caughtBy(
      'crash-allowance',
      'a job whose leases ran out in worker after worker fails permanently',
    ),
  },
  'a worker prefetches redelivered jobs next to one that crashes it': {
    patches: [code('fetch/waiting-area', 'job.attempts > 1 &&', 'job.attempts < 0 &&')],
    caughtBy: caughtBy(
      'prefetch',
      'a job that keeps crashing its worker costs the prefetched jobs one attempt (polling)',
    ),
  },
  'a worker fetches before it renews the leases that a stall has let expire': {
    patches: [code('delivery/watchdog', 'if (!this.#hasRecoveries) return undefined;', 'return undefined;')],
    caughtBy: caughtBy(
      'blocked-loop',
      'the lease is renewed before the next fetch, and the signal does not abort',
    ),
  },
  'a worker starts a redelivery of a job that it is still running': {
    patches: [
      code('delivery/redeliveries', 'if (deliveriesOf(job) === 1) return undefined;', 'return undefined;'),
    ],
    caughtBy: caughtBy('blocked-loop', 'a redelivery gives its receipt to the run (renewLeases: true)'),
    alsoCaughtBy: { simulation: 'taken-back' },
  },
  'a worker forgets the outcome that it could not store after a stall': {
    patches: [code('delivery/redeliveries', 'this.#hasOutcomes = true;', '')],
    caughtBy: caughtBy('blocked-loop', 'a redelivery that comes after the settlement gets its outcome'),
  },
  'a worker retries a job without end': {
    patches: [code('delivery/verdict', 'if (job.attempts >= maxAttempts) {', 'if (false) {')],
    caughtBy: caughtBy(
      'one-transition',
      'a job that throws below its max attempts is released, and at its max attempts it fails as exhausted',
    ),
  },
  'a worker stores the next step of a chain after a failure': {
    patches: [
      code(
        'delivery/delivery',
        'reporter.decided(this, verdict);',
        "if (verdict.action === 'fail') await this.#context.connection.settler.ack(this.job);",
      ),
    ],
    caughtBy: caughtBy('chains', 'nothing follows a final failure, until the job is retried and succeeds'),
  },
};
