-- Puts failed jobs back on their queue as if they had just been pushed. Their serials keep counting.
-- KEYS: pending, prioritized, unique, failed, failed-index, place
-- ARGV: the serial that each job must have (or empty), then ids.
-- Result: 1 for each, 0 if it is not found, or 2 if another job holds its unique key.
-- @types-first
-- @include locators-key, now, member, locate, ready, failed, when-full
run_when_full()
local function retry(id)
  local record = redis.call('HGET', FAILED, id)
  if not record then return 0 end
  local member = read_failed(record)
  local job = read(member)
  if job then
    if ARGV[1] ~= '' and ARGV[1] ~= job[2] then return 0 end
    if job[9] ~= '' and redis.call('HSETNX', UNIQUE, job[9], job[10]) == 0 then return 2 end
    raise(job, 2)
    job[3], job[4], job[5], job[8], job[12] = '0', '0', '0', job[7], ''
    make_ready(job, due_after(0))
  else
    redis.call('LPUSH', PENDING, member)
  end
  redis.call('ZREM', FAILED_INDEX, id)
  redis.call('HDEL', FAILED, id)
  return 1
end

local outcomes = {}
for i = 2, #ARGV do outcomes[i - 1] = retry(ARGV[i]) end
return outcomes
