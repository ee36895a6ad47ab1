-- Lists the failed jobs of a queue, newest first.
-- KEYS: failed, failed-index, bodies
-- ARGV: the latest time as a bound of ZREVRANGEBYSCORE (or -inf for the oldest first), limit, offset.
-- Result: three values for each job: id, record, large body (or 0, which costs the client no buffer).
-- The formats are in parts/failed.lua and parts/member.lua. Only the member's last field is needed.
local REF = '^q1' .. string.rep('|[^|]*', 12) .. '|([^|]+)|'
local page = {}
local ids = ARGV[1] == '-inf' and redis.call('ZRANGEBYSCORE', FAILED_INDEX, '-inf', '+inf', 'LIMIT', ARGV[3], ARGV[2])
  or redis.call('ZREVRANGEBYSCORE', FAILED_INDEX, ARGV[1], '-inf', 'LIMIT', ARGV[3], ARGV[2])
for _, id in ipairs(ids) do
  local record = redis.call('HGET', FAILED, id)
  if record then
    local length, start = string.match(record, '^%d+|(%d+)|()')
    local ref = string.match(record, REF, start + length)
    local at = #page
    page[at + 1], page[at + 2], page[at + 3] = id, record, ref and (redis.call('HGET', BODIES, ref) or '') or 0
  end
end
return page
