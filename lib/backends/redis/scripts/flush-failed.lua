-- Deletes one batch of failed jobs, oldest first.
-- KEYS: failed, failed-index, bodies
-- ARGV: limit, the latest time as a bound of ZRANGEBYSCORE.
-- Result: the number of ids removed. It is below the limit when none are left.
-- @types-first
-- @include member, failed
local ids = redis.call('ZRANGEBYSCORE', FAILED_INDEX, '-inf', ARGV[2], 'LIMIT', 0, ARGV[1])
for _, id in ipairs(ids) do forget_failed(id) end
return #ids
