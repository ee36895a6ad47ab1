import type { CaughtBy, SourceMutants, SourcePatch } from './mutant.js';

function script(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/backends/redis/scripts/${name}.lua`, find, replace };
}

/** Sends the jobs without options through parts/lease.lua too. */
export const NO_SHORTCUT = script('reserve', 'answer = take_shortcut()', 'answer');

const LOST_MIDWAY: CaughtBy = {
  file: 'test/backends/redis/half-done.test.ts',
  tests: ['loses no job that it was leasing or recovering, and leaks no key'],
  backend: 'redis',
};

const ackedWithReserve = (test: string): CaughtBy => ({
  file: 'test/backends/redis/ack-with-reserve.test.ts',
  tests: [test],
  backend: 'redis',
});

/** Redis does not roll back a failed script. Most of these mutants reorder a script's writes or omit some. */
export const redisMutants: SourceMutants = {
  'redis gives every delivery of a job the same token': {
    patches: [
      NO_SHORTCUT,
      script(
        'parts/lease',
        "local delivery = string.format('%s.%.0f%s', token, delivered, holds)",
        'local delivery = read(member)[10] .. holds',
      ),
    ],
    caughtBy: { suite: 'redis', cases: ['stale: ack after a reclaim is stale and changes nothing'] },
    alsoCaughtBy: {
      scenario: 'worker-stopped',
      target: 'redis',
      seed: 1,
      rules: ['late-settlement-applied'],
    },
  },
  'redis lets a reader stay on a former primary': {
    patches: [
      {
        file: 'lib/backends/redis/replica-watch.ts',
        find: 'if (this.isReadOnly) this.connection.reconnect();',
        replace: '',
      },
    ],
    caughtBy: {
      file: 'test/backends/read-only-server.test.ts',
      tests: ['a reader keeps getting answers, and none is stale ten seconds after the name has moved'],
      backend: 'redis',
    },
  },
  'redis removes due jobs without adding them': {
    patches: [
      script(
        'parts/lease',
        "if job then make_ready(job, tonumber(due[i + 1])) else redis.call('LPUSH', PENDING, due[i]) end",
        '',
      ),
    ],
    caughtBy: {
      suite: 'redis',
      cases: ['delays: a delayed job comes when its delay is over, and not before'],
    },
  },
  'redis keeps the reservation of a job that it releases': {
    patches: [
      script(
        'settle',
        "if due then redis.call('ZADD', DELAYED, due, member) end\n  end_delivery(token)",
        "if due then redis.call('ZADD', DELAYED, due, member) end",
      ),
    ],
    caughtBy: { suite: 'redis', cases: ['stale: ack after a release is stale and changes nothing'] },
  },
  'redis keeps a due job delayed, though it is ready': {
    patches: [script('parts/lease', "  redis.call('ZREM', DELAYED, due[i])\n", '')],
    caughtBy: {
      suite: 'redis',
      cases: ['concurrency: due jobs are promoted once, whoever looks at the same time'],
    },
  },
  'redis reclaims a lost lease without counting the attempt': {
    patches: [script('parts/lease', '  raise(job, 3)\n', '')],
    caughtBy: {
      suite: 'redis',
      cases: ['attempts: a reclaimed lease adds 1 to attempts and 0 to deferrals'],
    },
  },
  'redis reclaims a lost lease and keeps it leased': {
    patches: [script('parts/lease', '  end_delivery(lost[i])\n', '')],
    caughtBy: {
      suite: 'redis',
      cases: ['concurrency: a lost lease is reclaimed once, whoever looks at the same time'],
    },
  },
  'redis leaves the token of a reclaimed job usable': {
    patches: [script('parts/lease', '  end_delivery(lost[i])\n', "  redis.call('ZREM', LEASED, lost[i])\n")],
    caughtBy: { suite: 'redis', cases: ['stale: ack after a reclaim is stale and changes nothing'] },
  },
  'redis settles a delivery and keeps its job in running': {
    patches: [script('parts/delivery', "  redis.call('HDEL', RUNNING, token)\n", '')],
    caughtBy: { suite: 'redis', cases: ['stale: ack after a release is stale and changes nothing'] },
  },
  'redis acknowledges a job as if it held nothing': {
    patches: [script('parts/lease', " or unique ~= '') and 'h' or ''", " or unique ~= '') and '' or ''")],
    caughtBy: {
      file: 'test/backends/redis/locators.test.ts',
      tests: ['frees the key although a reserve is sent in the same tick'],
      backend: 'redis',
    },
  },
  'redis leases a job in the place of another delivery': {
    patches: [
      script(
        'parts/lease',
        "redis.call('ZADD', LEASED, 'NX', unpack(leases)) < #members",
        "redis.call('ZADD', LEASED, unpack(leases)) > #members",
      ),
    ],
    caughtBy: {
      file: 'test/backends/redis/tokens.test.ts',
      tests: ['is never handed out while another delivery has it'],
      backend: 'redis',
    },
  },
  'redis loses a job whose token is gone': {
    patches: [script('parts/lease', 'if RUNNING_SIZE > LEASED_SIZE then', 'if false then')],
    caughtBy: {
      file: 'test/backends/redis/half-done.test.ts',
      tests: ['gets a new lease from a reserve, and is redelivered when that lease ends'],
      backend: 'redis',
    },
  },
  'redis takes a job out before it is leased': {
    patches: [
      NO_SHORTCUT,
      script(
        'parts/lease',
        "if #members > 0 and lease(members) then redis.call('LTRIM', PENDING, 0, -#members - 1) end",
        "if #members > 0 then redis.call('LTRIM', PENDING, 0, -#members - 1) lease(members) end",
      ),
    ],
    caughtBy: LOST_MIDWAY,
  },
  'redis ends a lost lease before its job is back': {
    patches: [
      script(
        'parts/lease',
        '  if member then reclaim(member, tonumber(lost[i + 1]), lost[i]) end\n    end_delivery(lost[i])\n',
        '  end_delivery(lost[i])\n    if member then reclaim(member, tonumber(lost[i + 1]), lost[i]) end\n',
      ),
    ],
    caughtBy: LOST_MIDWAY,
  },
  'redis stops at a token without a job': {
    patches: [
      script('parts/lease', '  if member then reclaim(member,', '  if member ~= nil then reclaim(member,'),
    ],
    caughtBy: {
      file: 'test/backends/redis/half-done.test.ts',
      tests: ['is skipped by browsing, and removed by a reserve after its lease'],
      backend: 'redis',
    },
  },
  'redis leaves a prioritized job where it was when it leases it': {
    patches: [
      script('parts/lease', " then redis.call('ZREM', PRIORITIZED, unpack(members)) end", ' then end'),
    ],
    caughtBy: { suite: 'redis', cases: ['priority: higher priorities come first'] },
  },
  'redis gives a retried job the receipts that it had': {
    patches: [NO_SHORTCUT, script('parts/lease', 'token, delivered, holds)', "'0', LEASED_SIZE + n, holds)")],
    caughtBy: { suite: 'redis', cases: ['failed: a retry starts over with the same job'] },
  },
  'redis forgets the acks of a reserve where the queue is paused': {
    patches: [
      script(
        'reserve',
        "if PAUSED_SIZE > 0 then return acknowledge(5, { announce(false, '-1') }) end",
        'if PAUSED_SIZE > 0 then answer = { -1 } for i = 5, #ARGV do answer[#answer + 1] = 1 end return answer end',
      ),
    ],
    caughtBy: ackedWithReserve('acknowledge on a paused queue'),
  },
  'redis takes the acks of a reserve that was refused for applied': {
    patches: [
      {
        file: 'lib/backends/redis/reserves.ts',
        find: 'this.#settlements.of(queue).putBack(acks);',
        replace: "for (const { resolve } of acks) resolve({ status: 'applied' });",
      },
    ],
    caughtBy: ackedWithReserve('acknowledge although the reserve is refused'),
  },
  'redis commits records with a stale ack': {
    patches: [script('state/ack', "call('HEXISTS', RUNNING, token) == 0", 'false')],
    caughtBy: {
      file: 'test/state/commit.test.ts',
      tests: ['writes nothing with the ack of a delivery that has ended'],
      backend: 'redis',
    },
  },
  'redis commits a job although the server is full': {
    patches: [script('state/commit', 'when_full and is_new', 'false')],
    caughtBy: {
      file: 'test/backends/redis/commits.test.ts',
      tests: ['rejects only new work on a full server'],
      backend: 'redis',
    },
  },
  'redis loses the follow-ups of an ack': {
    patches: [script('settle', '    if count > 0 then store_jobs(i + 1, i + 8 * count) end\n', '')],
    caughtBy: {
      suite: 'redis',
      cases: ['chain: each job is there when the one before it was acknowledged, and not before'],
    },
  },
  'redis stores the follow-ups of an ack that is stale': {
    patches: [
      script(
        'settle',
        '  if member then\n    if count > 0 then store_jobs(i + 1, i + 8 * count) end\n',
        '  if count > 0 then store_jobs(i + 1, i + 8 * count) end\n  if member then\n',
      ),
    ],
    caughtBy: { suite: 'redis', cases: ['stale: an ack that is stale stores no follow-ups'] },
  },
  'redis frees a unique key that another job holds by now': {
    patches: [script('parts/member', " and redis.call('HGET', UNIQUE, job[9]) == job[10]", '')],
    caughtBy: { suite: 'redis', cases: ['unique: a job that does not hold its key frees none'] },
  },
  'redis keeps the unique key of a job that is done': {
    patches: [script('parts/end-job', '  free(job)\n', '')],
    caughtBy: { suite: 'redis', cases: ['unique: an ack frees the key'] },
  },
  'redis drops a job that is given up on': {
    patches: [script('settle', '      keep_failed(job, member, ARGV[i], ARGV[i + 1])\n', '')],
    caughtBy: {
      suite: 'redis',
      cases: ['failed: a failed job is kept as it was, with what went wrong and when'],
    },
  },
  'redis stops a batch at a member that it cannot read': {
    patches: [
      script(
        'parts/lease',
        '    local led, own, holds, body, id = lead_out(member)\n',
        '    local led, own, holds, body, id = lead_out(member)\n    if not read(member) then limit = 0 return false end\n',
      ),
    ],
    caughtBy: {
      suite: 'redis',
      cases: ['malformed: an unreadable header in a batch stops nothing'],
    },
  },
  'redis takes a settlement without an answer for applied': {
    patches: [
      {
        file: 'lib/contract/failed-outcomes.ts',
        find: "return { status: error.code === 'QUEUE_SERVER_REFUSED' ? 'refused' : 'unknown', error };",
        replace:
          "return error.code === 'QUEUE_SERVER_REFUSED' ? { status: 'refused', error } : { status: 'applied' };",
      },
    ],
    caughtBy: {
      suite: 'redis',
      cases: ['silence: an ack whose request is lost is unknown, and leaves the other deliveries'],
    },
  },
  'redis repeats a push whose answer was lost': {
    patches: [
      {
        file: 'lib/backends/redis/store-batches.ts',
        find: "const outcome = failedWrite(translateError(error, 'push()'));",
        replace: 'return this.#send(queue, jobs, whenFull);',
      },
    ],
    caughtBy: {
      suite: 'redis',
      cases: ['silence: a push whose answer is lost rejects, and never as if nothing had been sent'],
    },
  },
  'redis lets its client send again what was not answered': {
    patches: [
      {
        file: 'lib/backends/redis/open-client.ts',
        find: 'maxRetriesPerRequest: 0,',
        replace: 'maxRetriesPerRequest: 5,',
      },
      {
        file: 'lib/backends/redis/open-client.ts',
        find: 'autoResendUnfulfilledCommands: false,',
        replace: 'autoResendUnfulfilledCommands: true,',
      },
    ],
    caughtBy: {
      suite: 'redis',
      cases: ['silence: a push whose answer is lost rejects, and never as if nothing had been sent'],
    },
  },
};
