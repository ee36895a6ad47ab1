-- Pauses a queue, unless it is paused. The removal comes first so that the script also runs on a full server; see
-- parts/when-full.lua.
-- The time has its own key, because the documented ACL does not allow GET.
-- KEYS: paused, pause-time
-- ARGV: none.
-- @include now
if (tonumber(redis.pcall('STRLEN', PAUSED)) or 0) > 0 then return end
redis.call('DEL', PAUSED, PAUSE_TIME)
redis.call('SET', PAUSED, 'dated')
redis.call('HSET', PAUSE_TIME, 'since', ms(math.floor(now)))
