-- Leases the jobs of a queue with limits or groups. The groups take turns, and the plain jobs take theirs as the group ''.

-- How many blocked or empty groups one reserve sets aside. The next reserve continues at once.
local MOST_SKIPPED = 1000
-- The limits of the queue, or false if it has none, and those of each group.
local limits, per_group
-- The queue's override as JSON, or false.
local override

-- Acknowledges the tokens from ARGV[first] to ARGV[last], with or without a group. Returns 1 for each, or 0 if it is stale.
local function acknowledge_any(first, last)
  local outcomes, has_plain, has_grouped = {}, false, false
  for i = first, last do
    if group_of(ARGV[i]) then
      outcomes[#outcomes + 1], has_grouped = stop_running(ARGV[i], true), true
    else
      outcomes[#outcomes + 1], has_plain = redis.call('HDEL', RUNNING, ARGV[i]), true
    end
  end
  if has_grouped then free_permits(unpack(ARGV, first, last)) end
  if has_plain then redis.call('ZREM', LEASED, unpack(ARGV, first, last)) end
  return outcomes
end

-- A connection without limits applies none, unless the queue has an override. Returns true if the next reserve has more
-- groups to move up.
local function use_limits(json, request)
  local stored = propose_limits(json ~= '' and json, request.isFirst)
  override = field('override')
  limits = override and with_override(stored, override) or json ~= '' and cjson.decode(stored)
  per_group = limits and limits.perGroup or {}
  for group, refund in pairs(limits and request.refunds or {}) do
    refund_starts(group, (group == '' and limits or per_group).rate, refund)
  end
  return (limits or not stored) and sweep_turns(per_group.rate)
end

local function recover_groups()
  if GROUP_RUNNING_SIZE > GROUP_LEASED_SIZE then lease_strays(GROUP_RUNNING, GROUP_LEASED) end
  local due = due_of(GROUP_DELAYED, GROUP_DELAYED_SIZE)
  for i = 1, #due, 2 do promote_in_group(due[i], tonumber(due[i + 1])) end
  local lost = due_of(GROUP_LEASED, GROUP_LEASED_SIZE)
  for i = 1, #lost, 2 do
    local entry = redis.call('HGET', GROUP_RUNNING, lost[i])
    if entry then return_to_group(entry, read_reclaimed(member_of(entry)), tonumber(lost[i + 1])) end
    end_group_delivery(lost[i], false)
  end
end

-- Returns how many jobs the queue may start now, and from when it may start one.
local function queue_allowance()
  if not limits then return math.huge, 0 end
  local starts, opens_at = allowance('', limits.rate)
  if not limits.concurrency then return starts, opens_at end
  local permits = limits.concurrency - redis.call('HLEN', RUNNING) - redis.call('HLEN', GROUP_RUNNING)
  return math.min(starts, permits), permits > 0 and opens_at or math.huge
end

local function postpone_turn(group, turn, opens_at)
  redis.call('ZADD', GROUP_TURNS, string.format('%.0f', math.max(turn, math.ceil(opens_at * 1000))), group)
end

-- A candidate is a group that can start a job now. It may start `room` jobs, and has `permits` free permits. `entries`
-- are its first jobs, read as they are needed. Returns nil and sets the group aside if it cannot start a job.
local function candidate_of(group, plain_jobs)
  if group == '' then return { group = '', room = plain_jobs, permits = plain_jobs, taken = 0 } end
  local starts, opens_at = allowance(group, per_group.rate)
  local held_until = per_group.ordered and TIMERS_SIZE > 0 and timer('held', group) or 0
  if starts < 1 or held_until > now then
    postpone_turn(group, next_turn(), math.max(opens_at, held_until))
    return nil
  end
  local concurrency = per_group.concurrency
  local permits = concurrency and concurrency - permits_of(group, per_group.ordered, concurrency) or math.huge
  local entries = permits > 0 and ready_in(group, '0', '1') or {}
  if #entries > 0 then
    return { group = group, room = math.min(starts, permits), permits = permits, taken = 0, entries = entries }
  end
  -- The end of a delivery, or a job that becomes ready, offers the group a new turn.
  redis.call('ZREM', GROUP_TURNS, group)
end

local function find_candidates(limit, plain_jobs)
  local candidates, skipped = {}, 0
  local latest = string.format('%.0f', next_turn())
  while #candidates < limit and skipped < MOST_SKIPPED do
    local wanted = limit - #candidates
    local groups = redis.call('ZRANGEBYSCORE', GROUP_TURNS, '-inf', latest, 'LIMIT', #candidates, wanted)
    for _, group in ipairs(groups) do
      local candidate = candidate_of(group, plain_jobs)
      if candidate then candidates[#candidates + 1] = candidate else skipped = skipped + 1 end
    end
    if #groups < wanted then break end
  end
  return candidates
end

local function has_next(candidate, share)
  local entries, taken = candidate.entries, candidate.taken
  if taken >= candidate.room then return false end
  if not entries or taken < #entries then return true end
  for _, entry in ipairs(ready_in(candidate.group, taken, math.min(share, candidate.room - taken))) do
    entries[#entries + 1] = entry
  end
  candidate.is_empty = taken == #entries
  return not candidate.is_empty
end

-- Deals one job to each candidate, round after round. Returns the candidate of each job in order.
local function deal(candidates, limit)
  local dealt = {}
  while #candidates > 0 and #dealt < limit do
    local share, remaining = math.ceil((limit - #dealt) / #candidates), {}
    for _, candidate in ipairs(candidates) do
      if #dealt < limit and has_next(candidate, share) then
        candidate.taken, candidate.turn = candidate.taken + 1, next_turn()
        dealt[#dealt + 1], remaining[#remaining + 1] = candidate, candidate
      end
    end
    candidates = remaining
  end
  return dealt
end

-- Leases the jobs that were dealt to the groups. Each candidate gets three values for each of its jobs in `leased`.
local function lease_grouped(candidates)
  local leases, deliveries, permits, taken, locators = {}, {}, {}, {}, {}
  for _, candidate in ipairs(candidates) do
    local leased = {}
    for i = 1, candidate.entries and candidate.taken or 0 do
      local n = #taken + 1
      taken[n] = candidate.entries[i]
      local group, rank, place, member = split_entry(taken[n])
      local led, own, holds, body, id = lead_out(member)
      -- The time keeps a request that arrives twice from replacing its own deliveries.
      local delivery = group .. '\t' .. token .. string.format('.%.0f', next_turn()) .. holds
      leases[2 * n - 1], leases[2 * n] = end_of(own), delivery
      deliveries[2 * n - 1], deliveries[2 * n] = delivery, entry_of(group, per_group.ordered and STARTED or rank, place, led)
      permits[2 * n - 1], permits[2 * n] = '0', delivery
      if id then locators[#locators + 1], locators[#locators + 2] = id, 'group-leased ' .. claim .. ' ' .. delivery end
      leased[3 * i - 2], leased[3 * i - 1], leased[3 * i] = delivery, led, body
    end
    candidate.leased, candidate.read = leased, 0
  end
  if #taken == 0 then return end
  redis.call('ZADD', GROUP_LEASED, unpack(leases))
  redis.call('ZADD', GROUP_PERMITS, unpack(permits))
  redis.call('HSET', GROUP_RUNNING, unpack(deliveries))
  if #locators > 0 then redis.pcall('HSET', LOCATORS, unpack(locators)) end
  redis.call('ZREM', GROUP_READY, unpack(taken))
end

local function end_turn(candidate)
  local group, rate = candidate.group, per_group.rate
  local opens_at = rate and group ~= '' and record_starts(group, rate, candidate.taken) or 0
  if candidate.is_empty or candidate.taken == candidate.permits then
    redis.call('ZREM', GROUP_TURNS, group)
  else
    postpone_turn(group, candidate.turn, opens_at)
  end
end

-- Appends three values for each job to `answer`. Returns the time from which another reserve may find a job, unless
-- nobody needs it. `json` is the connection's limits for the queue, or empty. reserve-limited.lua describes `request`.
-- `deal_chunks` is from parts/chunk-turns.lua, if the request has chunks.
local function lease_limited(wanted, json, answer, request, deal_chunks)
  local is_sweeping = use_limits(json, request or {})
  if PAUSED_SIZE > 0 then return math.huge end
  local has_ranks = recover()
  recover_groups()
  remove_passed_timers(limits and limits.rate, per_group.rate)
  local plain_jobs = redis.call('LLEN', PENDING) + (has_ranks and redis.call('ZCARD', PRIORITIZED) or 0)
  if plain_jobs > 0 then offer_turn('') else redis.call('ZREM', GROUP_TURNS, '') end

  local allowed, opens_at = queue_allowance()
  local limit = math.min(wanted, allowed)
  local candidates = find_candidates(limit, plain_jobs)
  local chunks = deal_chunks and not per_group.ordered and request.chunks
  local dealt = chunks and deal_chunks(candidates, limit, math.min(chunks.maxItems, allowed), plain_jobs, chunks)
    or deal(candidates, limit)
  if limits and limits.rate and #dealt > 0 then record_starts('', limits.rate, #dealt) end
  lease_grouped(candidates)
  for _, candidate in ipairs(candidates) do
    if candidate.group == '' then lease_plain(candidate.taken, has_ranks, candidate.leased) end
    if candidate.taken > 0 then end_turn(candidate) end
  end
  for _, candidate in ipairs(dealt) do
    for i = candidate.read + 1, candidate.read + 3 do answer[#answer + 1] = candidate.leased[i] end
    candidate.read = candidate.read + 3
  end
  if #dealt >= math.max(wanted, 1) and not must_announce(true) then return math.huge end
  if is_sweeping then return now end
  if #dealt > 0 then
    TIMERS_SIZE = redis.call('ZCARD', TIMERS)
    opens_at = select(2, queue_allowance())
  end

  if #dealt == 0 and LIMITS_SIZE > 0 and redis.call('EXISTS', GROUP_READY, GROUP_DELAYED, GROUP_LEASED, TIMERS) == 0 then
    redis.call('DEL', GROUP_SIZES)
    redis.call('HDEL', LIMITS, 'has-groups')
  end
  local ready_at = math.min(first_score(DELAYED), first_score(GROUP_DELAYED), first_score(GROUP_TURNS) / 1000)
  return math.min(math.max(ready_at, opens_at), first_score(LEASED), first_score(GROUP_LEASED))
end
