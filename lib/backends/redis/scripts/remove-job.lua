-- Removes one ready or delayed job, unless it has changed since it was found.
-- KEYS: pending, delayed, prioritized, unique, bodies, group-ready, group-delayed, group-permits, group-turns, group-sizes
-- ARGV: member, or entry of a grouped job.
-- Result: 1, or 0 when it is gone.
-- @types-first
-- @include now, member, groups
if redis.call('ZREM', GROUP_READY, ARGV[1]) + redis.call('ZREM', GROUP_DELAYED, ARGV[1]) > 0 then
  discard_entry(ARGV[1])
  return 1
end
-- This searches from the end at which jobs join, as find-job.lua does.
local removed = redis.call('LREM', PENDING, 1, ARGV[1]) > 0
  or redis.call('ZREM', PRIORITIZED, ARGV[1]) > 0
  or redis.call('ZREM', DELAYED, ARGV[1]) > 0
if not removed then return 0 end
local job = read(ARGV[1])
if job then free(job) end
return 1
