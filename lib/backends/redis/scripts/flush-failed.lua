-- Deletes one batch of failed jobs, oldest first.
-- KEYS: failed, failed-index, bodies
-- ARGV: limit.
-- Result: the number of ids removed. It is below the limit when none are left.
-- @types-first
-- @include member, failed
local ids = redis.call('ZRANGE', FAILED_INDEX, 0, ARGV[1] - 1)
for _, id in ipairs(ids) do forget_failed(id) end
return #ids
