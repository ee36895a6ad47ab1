-- Acknowledges deliveries of several queues, and then leases jobs from the queues in order. It cannot run on a cluster.
-- KEYS: pending
-- There is one such key for each queue. A queue is named by the index of its key.
-- ARGV: limit, default lease in ms, token of this reserve, the argument of parts/announcement.lua, a JSON object that has the limits of queues
-- as JSON strings by index (or empty). Then for each queue with acknowledgements: its index, their number, and the tokens.
-- Result: the waits of parts/announcement.lua. The index of the queue at which an error stopped the reserve (or 0). A list for each
-- queue with acknowledgements, which has 1 or 0 for each, and is empty after an error. A list for each queue with jobs,
-- which has its index and three values for each job. The index and the JSON of each served queue's override.
-- @include packed, queue-keys, now, member, locate, ready, delivery, announcement, lease, when-full
select_queue(1)
run_when_full()
local left = tonumber(ARGV[1])
local limits_by_index = ARGV[5] ~= '' and cjson.decode(ARGV[5])
local overridden = {}

-- Lua creates every function anew in each run, so those for groups and limits wait until a queue needs them.
local limited
local function use_limited()
  select_group_keys()
  if not limited then
    -- @include groups, timers, override, stored-limits, limited
    limited = { acknowledge = acknowledge_any, lease = lease_limited, override = function() return override end }
  end
  return limited
end

local function acknowledge(first, last)
  if string.find(table.concat(ARGV, '', first, last), '\t', 1, true) then return use_limited().acknowledge(first, last) end
  local outcomes = {}
  for i = first, last do outcomes[#outcomes + 1] = redis.call('HDEL', RUNNING, ARGV[i]) end
  redis.call('ZREM', LEASED, unpack(ARGV, first, last))
  return outcomes
end

-- An error in one queue must not lose what the script has done in the others, so each is served in a protected call.
local acknowledged, at = {}, 6
while at <= #ARGV do
  local last = at + 1 + ARGV[at + 1]
  select_queue(tonumber(ARGV[at]))
  local is_done, outcomes = pcall(acknowledge, at + 2, last)
  if is_done and string.find(table.concat(ARGV, '', at + 2, last), '\f', 1, true) then
    -- @include notes, tracked-acks
    LOCATORS = base .. 'locators'
    pcall(end_tracked, at + 2, last, outcomes)
  end
  acknowledged[#acknowledged + 1] = is_done and outcomes or {}
  at = last + 1
end

-- Returns the time from which another reserve may find a job, unless nobody needs it.
local function lease_from(index, jobs)
  read_sizes()
  local json = limits_by_index and limits_by_index[tostring(index)] or ''
  if json ~= '' or LIMITS_SIZE > 0 then
    local lease = use_limited().lease
    read_group_sizes()
    local next_start = lease(left, json, jobs)
    if limited.override() then overridden[#overridden + 1] = { index, limited.override() } end
    return next_start
  end
  if PAUSED_SIZE > 0 then return math.huge end
  lease_plain(left, recover(), jobs)
  local is_full = #jobs > 3 * left
  return is_full and not must_announce(true) and math.huge or next_plain_start(is_full)
end

-- `limits` stays while a queue with limits is empty, so there the field for its groups decides.
local function has_jobs()
  local found = redis.call('EXISTS', PENDING, PRIORITIZED, DELAYED, LEASED, RUNNING, LIMITS)
  return found > 1 or found == 1 and (redis.call('EXISTS', LIMITS) == 0 or redis.call('HEXISTS', LIMITS, 'has-groups') == 1)
end

local function serve(index, leased)
  select_queue(index)
  if not has_jobs() then return '-1' end
  local jobs = { index }
  local next_start = lease_from(index, jobs)
  if #jobs > 1 then leased[#leased + 1] = jobs end
  left = left - (#jobs - 1) / 3
  return wait_of(next_start - now)
end

local leased, waits = {}, {}
for index = 1, #KEYS do
  local is_served, wait = pcall(serve, index, leased)
  waits[index] = is_served and wait or '-1'
  if not is_served then return { table.concat(waits, '\t'), index, acknowledged, leased, overridden } end
  if left < 1 then break end
end
return { announce(left < 1, table.concat(waits, '\t')), 0, acknowledged, leased, overridden }
