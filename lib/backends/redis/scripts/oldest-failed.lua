-- Lists the ids of a queue's failed jobs between two times, oldest first.
-- KEYS: failed-index
-- ARGV: the earliest time as a bound of ZRANGEBYSCORE, the latest time (empty for the newest job's), limit.
-- Result: the latest time, the time of the last id, and the ids; empty when there are none.
local latest = ARGV[2] ~= '' and ARGV[2] or redis.call('ZREVRANGE', FAILED_INDEX, 0, 0, 'WITHSCORES')[2]
if not latest then return {} end
local found = redis.call('ZRANGEBYSCORE', FAILED_INDEX, ARGV[1], latest, 'WITHSCORES', 'LIMIT', 0, ARGV[3])
if #found == 0 then return {} end
local page = { latest, found[#found] }
for i = 1, #found, 2 do page[#page + 1] = found[i] end
return page
