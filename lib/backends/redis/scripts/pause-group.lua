-- Pauses a group until a time, or ends its pause.
-- KEYS: prioritized, limits, timers, group-ready, group-turns
-- ARGV: group, the time in ms (or empty to resume).
-- @types-first
-- @include now, groups, pause-times, when-full
run_when_full()
local group = ARGV[1]
if ARGV[2] ~= '' then
  redis.call('HSET', LIMITS, 'has-groups', 1)
  pause_until(group, tonumber(ARGV[2]))
  redis.call('ZREM', GROUP_TURNS, group)
elseif pause_end(group) > 0 then
  take_pause_start(group)
  redis.call('ZREM', TIMERS, 'pause:' .. group)
  -- A reserve may have postponed the turn to the end of the pause.
  redis.call('ZREM', GROUP_TURNS, group)
  if #ready_in(group, 0, 1) > 0 then offer_turn(group) end
end
