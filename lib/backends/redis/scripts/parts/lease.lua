-- Recovers and leases the jobs without a group. A member is written to its new key before it is removed from the old one.
-- ARGV[2] is the default lease in ms, and ARGV[3] is the token of this reserve. keep-outcomes.lua sets ARGV.claim.
local MOST_DUE = 100
local token, claim = ARGV[3], ARGV.claim or '0'

-- A job whose token is gone, as after `leased` was deleted, would never be redelivered. It gets a new lease.
local function lease_strays(running, leased)
  local lease_end = ms(now + tonumber(ARGV[2]))
  for _, stray in ipairs(redis.call('HKEYS', running)) do redis.call('ZADD', leased, 'NX', lease_end, stray) end
end

local function due_of(key, size)
  if size == 0 then return {} end
  return redis.call('ZRANGEBYSCORE', key, '-inf', ms(now), 'WITHSCORES', 'LIMIT', 0, MOST_DUE)
end

local function read_reclaimed(member)
  local job = read(member)
  if not job then return nil end
  -- The id and the serial are those of `mayBeLazy()` and FIRST_DELIVERY_SERIAL.
  local lost = string.sub(job[10], 13, 13) == 'f' and (tonumber(job[2]) or 3) <= 2 and claim_in_lease(job[10])
  if lost then redis.pcall('HSET', LOCATORS, lost_claim_field(job[10]), lost) end
  raise(job, 2)
  raise(job, 3)
  return job
end

local function reclaim(member, lease_end, delivery)
  local job = read_reclaimed(member)
  if not job then return redis.call('LPUSH', PENDING, member) end
  keep_place(job, delivery)
  make_ready(job, lease_end)
end

-- Makes due jobs and expired leases ready. Returns whether `prioritized` may have jobs.
local function recover()
  if RUNNING_SIZE > LEASED_SIZE then lease_strays(RUNNING, LEASED) end
  local due = due_of(DELAYED, DELAYED_SIZE)
  for i = 1, #due, 2 do
    local job = read(due[i])
    if job then make_ready(job, tonumber(due[i + 1])) else redis.call('LPUSH', PENDING, due[i]) end
    redis.call('ZREM', DELAYED, due[i])
  end
  local lost = due_of(LEASED, LEASED_SIZE)
  for i = 1, #lost, 2 do
    local member = redis.call('HGET', RUNNING, lost[i])
    if member then reclaim(member, tonumber(lost[i + 1]), lost[i]) end
    end_delivery(lost[i])
  end
  return PRIORITIZED_SIZE + #due + #lost > 0
end

-- Rounded up to whole ms, which a small sorted set compares many times faster.
local ends = {}
local function end_of(own)
  if not ends[own] then
    local seconds = string.find(own, '^[%d.eE+-]+$') and tonumber(own)
    local length = seconds and seconds > 0 and seconds * 1000 or tonumber(ARGV[2])
    ends[own] = string.format('%.0f', math.ceil(now + length))
  end
  return ends[own]
end

-- The fields of parts/member.lua. Leasing a job increments its serial and resets its rank to its priority.
local HEAD = '^(q1|([^|]*)|)([^|]*)(|[^|]*|[^|]*|[^|]*|([^|]*)|([^|]*)|)[^|]*()|([^|]*)|([^|]*)|[^|]*|[^|]*|([^|]*)|'
-- Most jobs are new and have default options. A comparison of the prefix is enough for them.
local NEW, LEASED_ONCE, REST = 'q1|1|0|0|0|0||0|0||', 'q1|1|1|0|0|0||0|0||', '^[^|]*|[^|]*|||'

-- Returns the member to store in `running`, the job's own lease, the suffix of its token, its large body, and its id if it
-- has a locator.
local function lead_out(member)
  if string.sub(member, 1, #NEW) == NEW and string.find(member, REST, #NEW + 1) then
    return LEASED_ONCE .. string.sub(member, #NEW + 1), '', '', ''
  end
  local start, version, serial, middle, own, priority, rest, unique, id, ref = string.match(member, HEAD)
  if not start then return member, '', '', '' end
  local body = ref ~= '' and redis.call('HGET', BODIES, ref) or ''
  member = start .. one_more(serial) .. middle .. priority .. string.sub(member, rest)
  local is_located = unique ~= '' or is_tracked(version, ref, member)
  -- Without limits and groups, the ack of a tracked job needs only the id; see parts/tracked-acks.lua.
  local needs_member = is_located and (LIMITS_SIZE > 0 or not string.find(id, '^%x+$'))
  return member, own, (needs_member or ref ~= '' or unique ~= '') and 'h' or '', body, is_located and id
end

-- The time of a delivery in microseconds. Leasing a job takes longer than that, so the next reserve has later times.
local delivered = math.floor(now * 1000)

-- Appends three values for each job to `answer`: its token, which ends in 'h' if its ack must read the
-- member, its member, and the large body (or empty).
local function lease_plain(limit, has_ranks, answer)
  -- Returns false if a token is in use, so that a delivery never replaces another. Leftover tokens have no member.
  local function lease(members)
    local leases, deliveries, locators, n = {}, {}, {}, #answer
    for i, member in ipairs(members) do
      local led, own, holds, body, id = lead_out(member)
      delivered = delivered + 1
      local delivery = string.format('%s.%.0f%s', token, delivered, holds)
      if id and holds == '' then delivery = '\f' .. id .. '\f' .. delivery end
      leases[2 * i - 1], leases[2 * i] = end_of(own), delivery
      deliveries[2 * i - 1], deliveries[2 * i] = delivery, led
      if id then locators[#locators + 1], locators[#locators + 2] = id, 'leased ' .. claim .. ' ' .. delivery end
      answer[n + 1], answer[n + 2], answer[n + 3] = delivery, led, body
      n = n + 3
    end
    if redis.call('ZADD', LEASED, 'NX', unpack(leases)) < #members then
      for i = n, n - 3 * #members + 1, -1 do answer[i] = nil end
      limit = 0
      return false
    end
    redis.call('HSET', RUNNING, unpack(deliveries))
    if #locators > 0 then redis.pcall('HSET', LOCATORS, unpack(locators)) end
    limit = limit - #members
    return true
  end

  local function lease_prioritized(from, to)
    if limit < 1 or not has_ranks then return end
    local members = redis.call('ZRANGEBYSCORE', PRIORITIZED, from, to, 'LIMIT', 0, limit)
    if from == '-inf' and #members > 0 and ready_since(members[#members]) > 0 then
      local merged, counts = merge(members, redis.call('LRANGE', PENDING, -limit, -1), limit)
      if not lease(merged) then return end
      local count = counts[#merged]
      if count > 0 then redis.call('ZREM', PRIORITIZED, unpack(members, 1, count)) end
      if count < #merged then redis.call('LTRIM', PENDING, 0, count - #merged - 1) end
      return
    end
    if #members > 0 and lease(members) then redis.call('ZREM', PRIORITIZED, unpack(members)) end
  end

  lease_prioritized('-inf', '(' .. AFTER_TIMED)
  if limit > 0 then
    local members = redis.call('LRANGE', PENDING, -limit, -1)
    for i = 1, #members / 2 do members[i], members[#members + 1 - i] = members[#members + 1 - i], members[i] end
    if #members > 0 and lease(members) then redis.call('LTRIM', PENDING, 0, -#members - 1) end
  end
  lease_prioritized(AFTER_TIMED, '+inf')
end

-- The time from which another reserve may find a job. Only a full reserve leaves ready ones.
local function next_plain_start(is_full)
  if is_full and redis.call('EXISTS', PENDING, PRIORITIZED) > 0 then return now end
  return math.min(first_score(DELAYED), first_score(LEASED))
end
