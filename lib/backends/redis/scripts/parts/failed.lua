-- The hash `failed` maps a job's id to the record '<failed at, µs>|<bytes of the failure>|<failure><member>', and
-- `failed-index` scores the id by that time. A large body stays in `bodies`.
local function read_failed(record)
  local length, start = string.match(record, '^%d+|(%d+)|()')
  return string.sub(record, start + length)
end

local function keep_failed(job, member, failure, spare_id)
  local id = job and job[10] or ''
  if id == '' or redis.call('HEXISTS', FAILED, id) == 1 then id = spare_id end
  -- Times are unique within a queue, so that a time can be the cursor of a page.
  local at = math.floor(now * 1000)
  local last = redis.call('ZREVRANGE', FAILED_INDEX, 0, 0, 'WITHSCORES')[2]
  if last and tonumber(last) >= at then at = tonumber(last) + 1 end
  local time = string.format('%.0f', at)
  redis.call('HSET', FAILED, id, time .. '|' .. #failure .. '|' .. failure .. member)
  redis.call('ZADD', FAILED_INDEX, time, id)
end

local function forget_failed(id)
  local record = redis.call('HGET', FAILED, id)
  redis.call('ZREM', FAILED_INDEX, id)
  if not record then return 0 end
  local job = read(read_failed(record))
  if job and job[13] ~= '' then redis.call('HDEL', BODIES, job[13]) end
  return redis.call('HDEL', FAILED, id)
end

-- Deletes the failed jobs that the retention no longer covers, at most 100 for each limit. Returns how many.
local function prune_failed(max_age, max_count)
  local deleted = 0
  local oldest = string.format('%.0f', math.max(0, (now - max_age) * 1000))
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', FAILED_INDEX, '-inf', '(' .. oldest, 'LIMIT', 0, 100)) do
    deleted = deleted + forget_failed(id)
  end
  local excess = math.min(100, redis.call('ZCARD', FAILED_INDEX) - max_count)
  if excess < 1 then return deleted end
  for _, id in ipairs(redis.call('ZRANGE', FAILED_INDEX, 0, excess - 1)) do deleted = deleted + forget_failed(id) end
  return deleted
end
