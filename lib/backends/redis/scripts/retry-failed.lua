-- Puts failed jobs back on their queue as if they had just been pushed. Their serials keep counting.
-- KEYS: pending, prioritized, unique, failed, failed-index, place, bodies, limits, group-ready, group-turns, group-sizes
-- ARGV: the serial that each job must have (or empty), the version, ref and body that replace those of the job (or empty), then ids.
-- Result: 1 for each, 0 if it is not found, or 2 if another job holds its unique key.
-- @types-first
-- @include locators-key, now, member, locate, ready, groups, failed, when-full
run_when_full()

-- A grouped job has version 2. If its body cannot be read here, a worker moves the job to its group.
local function group_in(job)
  if job[1] ~= '2' then return nil end
  local body = job[13] == '' and job.body or redis.call('HGET', BODIES, job[13])
  if not body or not string.find(body, '"group"', 1, true) then return nil end
  local is_read, fields = pcall(cjson.decode, body)
  local group = is_read and type(fields) == 'table' and fields.group
  return type(group) == 'string' and string.find(group, '^[^%z\1-\31]+$') and group
end

local function replace_body(job, version, ref, body)
  if ref ~= '' then redis.call('HSET', BODIES, ref, body) end
  if job[13] ~= '' then redis.call('HDEL', BODIES, job[13]) end
  job[1], job[13], job.body = version, ref, ref == '' and body or ''
end

local function retry(id)
  local record = redis.call('HGET', FAILED, id)
  if not record then return 0 end
  local member = read_failed(record)
  local job = read(member)
  if job then
    if ARGV[1] ~= '' and ARGV[1] ~= job[2] then return 0 end
    if job[9] ~= '' and redis.call('HSETNX', UNIQUE, job[9], job[10]) == 0 then return 2 end
    if ARGV[2] ~= '' then replace_body(job, ARGV[2], ARGV[3], ARGV[4]) end
    raise(job, 2)
    job[3], job[4], job[5], job[8], job[12] = '0', '0', '0', job[7], ''
    local group, since = group_in(job), due_after(0)
    job[11] = ms(since)
    if group then join_group(group, rank_of(job[8]), write(job), nil, job) else make_ready(job, since) end
  else
    redis.call('LPUSH', PENDING, member)
  end
  redis.call('ZREM', FAILED_INDEX, id)
  redis.call('HDEL', FAILED, id)
  return 1
end

local outcomes = {}
for i = 5, #ARGV do outcomes[i - 4] = retry(ARGV[i]) end
return outcomes
