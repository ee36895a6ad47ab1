-- The hash `limits` has the limits that all workers apply: `stored`, `version`, `changed-at` and `expires-at`. The rules and
-- the times are those of proposeLimits() in lib/contract/limits.ts.
local RENEWAL_MS, LEASE_MS = 1000, 6000

local function field(name)
  return redis.call('HGET', LIMITS, name)
end

local function group_interval(json)
  local rate = json and (cjson.decode(json).perGroup or {}).rate
  return rate and interval_of(rate) or 0
end

local function store_limits(json, previous)
  if group_interval(previous) > 0 then redis.call('HSET', LIMITS, 'sweep', '+inf') end
  redis.call('HDEL', LIMITS, 'expires-at', 'applied')
  if not json then return redis.call('HDEL', LIMITS, 'stored', 'version', 'changed-at') end
  redis.call('HSET', LIMITS, 'stored', json, 'version', (field('version') or 0) + 1, 'changed-at', ms(math.floor(now)))
end

-- Returns the limits that are stored afterwards. They and `own` are JSON, or false for none.
local function propose_limits(own, is_first)
  local stored = stored_limits()
  if not own and not stored then return false end
  local left = (tonumber(field('expires-at')) or math.huge) - now
  if stored ~= own and (is_first or not stored or left <= 0) then
    store_limits(own, stored)
    return own
  elseif stored ~= own then
    if left == math.huge then redis.call('HSET', LIMITS, 'expires-at', ms(now + LEASE_MS)) end
  elseif left < LEASE_MS - RENEWAL_MS then
    redis.call('HDEL', LIMITS, 'expires-at')
  end
  return stored
end

local function advance_turn(group, rate)
  local _, opens_at = allowance(group, rate)
  redis.call('ZADD', GROUP_TURNS, 'XX', 'LT', string.format('%.0f', math.ceil(math.max(now, opens_at) * 1000)), group)
end

-- A group at its concurrency has no turn, so a batch of those with permits is offered one. Returns true if more are left.
local function sweep_permits()
  local from = field('sweep-permits')
  if not from then return false end
  local permits = redis.call('ZRANGE', GROUP_PERMITS, from, '+', 'BYLEX', 'LIMIT', 0, 1000)
  for _, permit in ipairs(permits) do
    local group = group_of(permit)
    if group then offer_turn(group) end
  end
  local last = permits[1000]
  if last then redis.call('HSET', LIMITS, 'sweep-permits', '(' .. last) else redis.call('HDEL', LIMITS, 'sweep-permits') end
  return last ~= nil
end

-- After a change of the limits, moves up a batch of the groups that wait, the latest first. Returns true if more are left.
local function sweep_turns(rate)
  local from = field('sweep')
  if not from then return false end
  if sweep_permits() then return true end
  local to = string.format('%.0f', now * 1000)
  local last = redis.call('ZREVRANGEBYSCORE', GROUP_TURNS, from, to, 'WITHSCORES', 'LIMIT', 999, 1)[2]
  for _, group in ipairs(redis.call('ZREVRANGEBYSCORE', GROUP_TURNS, from, last or to)) do advance_turn(group, rate) end
  if last then redis.call('HSET', LIMITS, 'sweep', '(' .. last) else redis.call('HDEL', LIMITS, 'sweep') end
  return last ~= nil
end

-- See afterRefund(). A start that was granted under other limits had another price, and is not refunded.
local function refund_starts(group, rate, refund)
  if not rate or refund.since < (tonumber(field('changed-at')) or 0) then return end
  local amount = math.max(0, refund.count * interval_of(rate) - math.max(0, now - refund.since))
  redis.call('ZADD', TIMERS, 'XX', string.format('%.17g', timer('rate', group) - amount), 'rate:' .. group)
  if group ~= '' then advance_turn(group, rate) end
end
