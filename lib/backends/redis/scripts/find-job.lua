-- Searches a range of one key for a job id. The offset counts from the end at which jobs join, so it stays valid while
-- workers take jobs from the other end.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: name of the key, id, offset, number of members to search.
-- Result: empty past the end of the key, or 0 if the job is not in the range. Otherwise 1, the member, its score (empty
-- in pending), whether that time has passed (1 or 0), the large body (or empty), and the value in the key.
-- @include now, member, groups, member-in
local places = {
  pending = PENDING, delayed = DELAYED, leased = LEASED, prioritized = PRIORITIZED,
  ['group-ready'] = GROUP_READY, ['group-delayed'] = GROUP_DELAYED, ['group-leased'] = GROUP_LEASED,
}
local name, id, from, count = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local found = name == 'pending' and redis.call('LRANGE', PENDING, from, from + count - 1)
  or redis.call('ZRANGE', places[name], -from - count, -from - 1)
if #found == 0 then return {} end
for _, entry in ipairs(found) do
  local member = member_in(places[name], entry)
  local job = member and string.find(member, id, 1, true) and read(member)
  if job and job[10] == id then
    local score = name == 'pending' and '' or redis.call('ZSCORE', places[name], entry)
    local come = score ~= '' and tonumber(score) <= now and 1 or 0
    local body = job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or ''
    return { 1, member, score, come, body, entry }
  end
end
return { 0 }
