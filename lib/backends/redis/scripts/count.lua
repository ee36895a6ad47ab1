-- Counts the jobs of a queue. A job that is due, or whose lease has expired, counts as ready.
-- KEYS: pending, delayed, leased, prioritized, failed-index, paused, group-ready, group-delayed, group-leased, group-turns, group-sizes
-- ARGV: none.
-- Result: ready, delayed, reserved, failed, ms since the oldest ready job became ready (or -1), paused (1 or 0).
-- The search for the oldest job reads at most 100 jobs at each end of a key, and the next job of the 100 largest groups
-- and of the 100 groups whose turn comes first.
-- @include now, member, groups
local function split(key, group_key)
  local due = redis.call('ZCOUNT', key, '-inf', ms(now)) + redis.call('ZCOUNT', group_key, '-inf', ms(now))
  return due, redis.call('ZCARD', key) + redis.call('ZCARD', group_key) - due
end

local oldest = now + 1
local function look(members)
  for _, member in ipairs(members) do
    local job = read(member)
    local since = job and tonumber(job[11])
    if since and since < oldest then oldest = since end
  end
end

local pending, prioritized = redis.call('LLEN', PENDING), redis.call('ZCARD', PRIORITIZED)
local due, delayed = split(DELAYED, GROUP_DELAYED)
local expired, reserved = split(LEASED, GROUP_LEASED)
look(redis.call('LRANGE', PENDING, -100, -1))
look(redis.call('ZRANGE', PRIORITIZED, 0, 99))
look(redis.call('ZRANGE', PRIORITIZED, -100, -1))
-- The next keyed or tracked job of priority 0 may be far from both ends.
if prioritized > 200 then look(redis.call('ZRANGEBYSCORE', PRIORITIZED, 0, '+inf', 'LIMIT', 0, 1)) end
local grouped = redis.call('ZCARD', GROUP_READY)
if grouped > 0 then
  for _, groups in ipairs({ redis.call('ZRANGE', GROUP_TURNS, 0, 99), redis.call('ZRANGE', GROUP_SIZES, -100, -1) }) do
    for _, group in ipairs(groups) do
      local entry = ready_in(group, 0, 1)[1]
      if entry then look({ member_of(entry) }) end
    end
  end
end
for _, key in ipairs({ DELAYED, LEASED, GROUP_DELAYED, GROUP_LEASED }) do
  local score = tonumber(redis.call('ZRANGE', key, 0, 0, 'WITHSCORES')[2])
  if score and score < oldest then oldest = score end
end
return {
  pending + prioritized + grouped + due + expired, delayed, reserved, redis.call('ZCARD', FAILED_INDEX),
  oldest > now and '-1' or ms(now - oldest), redis.call('STRLEN', PAUSED) > 0 and 1 or 0,
}
