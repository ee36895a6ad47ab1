-- Makes a delayed job ready.
-- KEYS: pending, delayed, prioritized, place, group-ready, group-delayed, group-permits, group-turns
-- ARGV: member, or entry of a grouped job.
-- Result: 1, or 0 when it is no longer delayed.
-- @types-first
-- @include now, member, ready, groups, when-full
run_when_full()
if redis.call('ZSCORE', GROUP_DELAYED, ARGV[1]) then
  promote_in_group(ARGV[1], now)
  return 1
end
if not redis.call('ZSCORE', DELAYED, ARGV[1]) then return 0 end
make_ready(read(ARGV[1]), now)
redis.call('ZREM', DELAYED, ARGV[1])
return 1
