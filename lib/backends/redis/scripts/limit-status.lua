-- Reads the state of a queue's limits and of its largest groups.
-- KEYS: running, limits, timers, group-running, group-permits, group-sizes
-- ARGV: how many of the largest groups are wanted, how many paused ones, the time from which a pause is endless, and
-- optionally the only group that is wanted.
-- Result: now in ms, the stored limits and the override (each may be nil), the endless timers, the number of groups, and a
-- row for the queue and for each group: the name, the jobs, the running jobs, the holds, and the times of rate and pause.
-- @include now, groups, override, timers
local function row(group, jobs, running, holds)
  return { group, jobs, running, holds, string.format('%.17g', timer('rate', group)), ms(timer('pause', group)) }
end

local running = redis.call('HLEN', GROUP_RUNNING)
local answer = {
  ms(now), stored_limits(), redis.call('HGET', LIMITS, 'override'),
  redis.call('ZRANGEBYSCORE', TIMERS, ARGV[3], '+inf', 'LIMIT', 0, ARGV[2]), redis.call('ZCARD', GROUP_SIZES),
  row('', 0, running + redis.call('HLEN', RUNNING), 0),
}
-- A size includes the running jobs, so a group that runs jobs may have fewer waiting ones than the groups after it.
local wanted = tonumber(ARGV[1])
local sizes = wanted > 0 and redis.call('ZREVRANGE', GROUP_SIZES, 0, wanted + math.min(running, 1000) - 1, 'WITHSCORES') or {}
if ARGV[4] then sizes = { ARGV[4], redis.call('ZSCORE', GROUP_SIZES, ARGV[4]) or '0' } end
for i = 1, #sizes, 2 do
  local permits = permits_of(sizes[i], false, -1)
  local holds = permits_of(sizes[i], true, -1) - permits + (timer('held', sizes[i]) > now and 1 or 0)
  answer[#answer + 1] = row(sizes[i], sizes[i + 1], permits, holds)
end
return answer
