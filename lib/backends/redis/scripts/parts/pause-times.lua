-- The start of a pause is stored with its end in `timers`.
-- A pause until a resume ends at ENDLESS_FROM plus its start. In data of version 0.4.0, it ends at twice ENDLESS_FROM.
-- A timed pause has a second timer with the same score, `since:<start>:<group>`, which is removed when it has passed.
local ENDLESS_FROM = 5e14

local function pause_end(group)
  return tonumber(redis.call('ZSCORE', TIMERS, 'pause:' .. group)) or 0
end

-- Returns the start of a pause that has not ended, or nil if it is unknown. For a timed pause, it also returns that timer.
local function pause_start(group, ends_at)
  if ends_at >= 2 * ENDLESS_FROM then return nil end
  if ends_at >= ENDLESS_FROM then return ends_at - ENDLESS_FROM end
  for _, name in ipairs(redis.call('ZRANGEBYSCORE', TIMERS, ms(ends_at), ms(ends_at), 'LIMIT', 0, 100)) do
    local since, owner = string.match(name, '^since:(%d+):(.*)$')
    if owner == group then return tonumber(since), name end
  end
end

-- Call it before the end of a pause changes. Returns the start to keep, which is now if the group is not paused.
local function take_pause_start(group)
  local ends_at = pause_end(group)
  if ends_at <= now then return math.floor(now) end
  local since, name = pause_start(group, ends_at)
  if name then redis.call('ZREM', TIMERS, name) end
  return since
end

-- It never shortens a pause.
local function pause_until(group, ends_at)
  if ends_at <= pause_end(group) then return end
  local since = take_pause_start(group)
  if ends_at >= ENDLESS_FROM then
    ends_at = ENDLESS_FROM + (since or ENDLESS_FROM)
  elseif since then
    redis.call('ZADD', TIMERS, ms(ends_at), string.format('since:%.0f:', since) .. group)
  end
  redis.call('ZADD', TIMERS, ms(ends_at), 'pause:' .. group)
end
