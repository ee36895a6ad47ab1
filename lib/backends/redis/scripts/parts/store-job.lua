-- Reads '<delay> <NewJob.runAt> <the producer's time>', and returns the delay and the score. Each job of a millisecond is a
-- microsecond after the last one. `spilled` counts the full milliseconds after each time.
local spilled = {}
local function due_at(text)
  local delay, run_at, sent_at = string.match(text, '(%S+) (%S+) (%S+)')
  if math.abs(now - sent_at) >= 2000 then return tonumber(delay) end
  for full = spilled[run_at] or 0, 10000 do
    spilled[run_at] = full
    local at = run_at + full
    local last = redis.call('ZREVRANGEBYSCORE', DELAYED, '(' .. ms(at + 1), ms(at), 'WITHSCORES', 'LIMIT', 0, 1)[2]
    local score = ms(last and last + 0.001 or at)
    if tonumber(score) < at + 1 then return tonumber(delay), score end
  end
  return tonumber(delay)
end

-- Stores the new job whose 8 arguments begin at ARGV[i]: delay in ms (or see due_at), rank, unique key (or empty), id,
-- fields 1 to 10 of the member, ref (or empty), body, group (or empty). Returns false if another job holds its unique key.
local function store_job(i)
  local delay, rank, unique, id = tonumber(ARGV[i]), tonumber(ARGV[i + 1]), ARGV[i + 2], ARGV[i + 3]
  local head, ref, body, group = ARGV[i + 4], ARGV[i + 5], ARGV[i + 6], ARGV[i + 7]
  if unique ~= '' and redis.call('HSETNX', UNIQUE, unique, id) == 0 then return false end
  if ref ~= '' then
    redis.call('HSET', BODIES, ref, body)
    body = ''
  end
  local since
  if not delay then delay, since = due_at(ARGV[i]) end
  since = since or due_after(delay)
  local place = rank ~= 0 and group == '' and redis.call('INCR', PLACE) or ''
  local member = 'q1|' .. head .. '|' .. since .. '|' .. place .. '|' .. ref .. '|' .. body
  -- The fields that a locator needs, if the job has one.
  local version = unique == '' and string.match(head, '^[^|]*')
  local job = (unique ~= '' or is_tracked(version, ref, body)) and { version, [9] = unique, [10] = id, [13] = ref, body = body }
  if group ~= '' then
    join_group(group, rank, member, delay > 0 and since, job)
  elseif delay > 0 then
    redis.call('ZADD', DELAYED, since, member)
    locate(job, 'delayed', since, member)
  elseif rank == 0 and not job then
    redis.call('LPUSH', PENDING, member)
  else
    local score = rank == 0 and since or place_score(rank, place)
    redis.call('ZADD', PRIORITIZED, score, member)
    locate(job, 'prioritized', score, member)
  end
  return true
end
