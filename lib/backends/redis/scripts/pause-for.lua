-- Pauses a group, or the whole queue, for a time. It never shortens an earlier pause.
-- KEYS: prioritized, limits, timers, group-turns
-- ARGV: group (empty for the whole queue), ms.
-- @types-first
-- @include now, pause-times, when-full
run_when_full()
local ends_at = now + tonumber(ARGV[2])
-- With this field, a worker without limits also removes the pause when it has passed.
redis.call('HSET', LIMITS, 'has-groups', 1)
pause_until(ARGV[1], ends_at)
if ARGV[1] ~= '' then
  redis.call('ZADD', GROUP_TURNS, 'XX', 'GT', string.format('%.0f', math.ceil(ends_at * 1000)), ARGV[1])
end
