-- Pauses a group until a time, or ends its pause.
-- KEYS: prioritized, limits, timers, group-ready, group-turns
-- ARGV: group, the time in ms (or empty to resume).
-- @types-first
-- @include now, groups, when-full
run_when_full()
local group = ARGV[1]
if ARGV[2] ~= '' then
  redis.call('HSET', LIMITS, 'has-groups', 1)
  redis.call('ZADD', TIMERS, ARGV[2], 'pause:' .. group)
  redis.call('ZREM', GROUP_TURNS, group)
elseif redis.call('ZREM', TIMERS, 'pause:' .. group) == 1 then
  -- A reserve may have postponed the turn to the end of the pause.
  redis.call('ZREM', GROUP_TURNS, group)
  if #ready_in(group, 0, 1) > 0 then offer_turn(group) end
end
