-- Pauses a queue, and stores the time of its first pause.
-- The removal comes first so that the script also runs on a full server; see parts/when-full.lua.
-- KEYS: paused
-- ARGV: none.
-- @include now
local since = tonumber(redis.pcall('GET', PAUSED)) or math.floor(now)
redis.call('DEL', PAUSED)
redis.call('SET', PAUSED, string.format('%.0f', since))
