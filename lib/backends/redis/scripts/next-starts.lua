-- Finds out which queues need a reserve, and changes nothing. It cannot run on a cluster.
-- KEYS: pending
-- There is one such key for each queue.
-- Result: the waits of parts/announcement.lua. A wait is also 0 if only a reserve can tell.
-- @include packed, queue-keys, now, announcement, when-full
select_queue(1)
-- A replica rejects this, which is how an idle worker notices a failover.
run_when_full()

local function next_start()
  if redis.call('EXISTS', PENDING, PRIORITIZED, DELAYED, LEASED, RUNNING, LIMITS) == 0 then return math.huge end
  if redis.call('EXISTS', base .. 'paused') == 1 then return math.huge end
  local has_ready = redis.call('EXISTS', PENDING, PRIORITIZED) > 0
  local has_groups = redis.call('HEXISTS', LIMITS, 'has-groups') == 1
  local has_strays = redis.call('HLEN', RUNNING) > redis.call('ZCARD', LEASED)
  if has_ready or has_groups or has_strays then return now end
  return math.min(first_score(DELAYED), first_score(LEASED))
end

local waits = {}
for index = 1, #KEYS do
  select_queue(index)
  waits[index] = wait_of(next_start() - now)
end
return table.concat(waits, '\t')
