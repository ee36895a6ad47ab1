-- Lists the failed jobs of a queue, newest first.
-- KEYS: failed, failed-index, bodies
-- ARGV: the latest time as a bound of ZREVRANGEBYSCORE (or -inf for the oldest first), limit, offset.
-- Result: three values for each job: id, record, large body (or empty).
-- @include member, failed
local page = {}
local ids = ARGV[1] == '-inf' and redis.call('ZRANGEBYSCORE', FAILED_INDEX, '-inf', '+inf', 'LIMIT', ARGV[3], ARGV[2])
  or redis.call('ZREVRANGEBYSCORE', FAILED_INDEX, ARGV[1], '-inf', 'LIMIT', ARGV[3], ARGV[2])
for _, id in ipairs(ids) do
  local record = redis.call('HGET', FAILED, id)
  if record then
    local job = read(read_failed(record))
    local body = job and job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or ''
    for _, value in ipairs({ id, record, body }) do page[#page + 1] = value end
  end
end
return page
