-- Merges fields into the override of a queue's limits, or removes it. Any field in `limits` sends every worker to
-- reserve-limited.lua, so a removal leaves none behind in a plain queue.
-- KEYS: prioritized, limits, timers
-- ARGV: the fields as JSON, or empty to remove the override.
-- @types-first
-- @include now, override, override-time, when-full
local function is_same(a, b)
  if type(a) ~= 'table' or type(b) ~= 'table' then return a == b end
  for name in pairs(a) do if b[name] == nil then return false end end
  for name, value in pairs(b) do if not is_same(a[name], value) then return false end end
  return true
end

run_when_full()
local earlier, stored = redis.call('HGET', LIMITS, 'override'), stored_limits()
local override = ARGV[1] ~= '' and cjson.encode(merge_fields(cjson.decode(earlier or '{}'), cjson.decode(ARGV[1])))
if is_same(override and cjson.decode(override), earlier and cjson.decode(earlier)) then return end
if override then
  redis.call('HSET', LIMITS, 'override', with_time(override))
else
  redis.call('HDEL', LIMITS, 'override', 'changed-at')
end
if override or stored then redis.call('HSET', LIMITS, 'changed-at', ms(math.floor(now))) end
if not with_override(stored, override).rate then redis.call('ZREM', TIMERS, 'rate:') end
-- The next reserves look at the waiting groups again; see parts/stored-limits.lua.
if redis.call('HEXISTS', LIMITS, 'has-groups') == 1 then redis.call('HSET', LIMITS, 'sweep', '+inf', 'sweep-permits', '-') end
