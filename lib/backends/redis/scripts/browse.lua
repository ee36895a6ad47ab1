-- Lists one page of a queue's jobs in one state. Ready jobs are in delivery order, first the plain ones and then those
-- of each group. The due jobs and expired leases that no reserve has moved yet come last.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: state (ready, delayed, reserved), offset, limit, how many of the jobs before the offset were merged into `pending`.
-- Result: three values for each job: member, due time in ms, large body (or empty). The member is nil for a token without
-- a job, which still counts towards the page. A ready job has, in place of the time, the fourth argument for the next page.
-- @include now, member, ready, groups, member-in
local skip, limit = tonumber(ARGV[2]), tonumber(ARGV[3])
local page = {}

local function add(member, due)
  local job = member and read(member)
  page[#page + 1] = member
  page[#page + 1] = due
  page[#page + 1] = job and job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or ''
  limit = limit - 1
end

-- Whether the page includes a part of a section of this size. If not, the section is skipped.
local function begins_in(size)
  if skip >= size then
    skip = skip - size
    return false
  end
  return limit > 0
end

-- Reads from the section of `size` values that starts at the score `from`. The LIMIT of ZRANGEBYSCORE would walk the offset.
local function part_of(key, from, size, offset, ...)
  if offset >= size then return {} end
  local first = redis.call('ZCARD', key) - redis.call('ZCOUNT', key, from, '+inf')
  return redis.call('ZRANGE', key, first + offset, first + math.min(offset + limit, size) - 1, ...)
end

local function by_score(key, from, to, shows_due)
  local size = redis.call('ZCOUNT', key, from, to)
  if not begins_in(size) then return end
  local found = part_of(key, from, size, skip, 'WITHSCORES')
  for i = 1, #found, 2 do add(member_in(key, found[i]), shows_due and found[i + 1] or '') end
  skip = 0
end

if ARGV[1] == 'ready' then
  by_score(PRIORITIZED, '-inf', '(0')
  local listed, timed = redis.call('LLEN', PENDING), redis.call('ZCOUNT', PRIORITIZED, '0', '(' .. AFTER_TIMED)
  if begins_in(listed + timed) then
    local merged = math.max(skip - listed, math.min(tonumber(ARGV[4]), skip, timed))
    local sorted = part_of(PRIORITIZED, '0', timed, merged)
    local members, counts = merge(sorted, redis.call('LRANGE', PENDING, merged - skip - limit, merged - skip - 1), limit)
    for i, member in ipairs(members) do add(member, merged + counts[i]) end
    skip = 0
  end
  by_score(PRIORITIZED, AFTER_TIMED, '+inf')
  by_score(GROUP_READY, '-inf', '+inf')
  for _, key in ipairs({ DELAYED, GROUP_DELAYED, LEASED, GROUP_LEASED }) do by_score(key, '-inf', ms(now)) end
else
  local keys = ARGV[1] == 'delayed' and { DELAYED, GROUP_DELAYED } or { LEASED, GROUP_LEASED }
  for _, key in ipairs(keys) do by_score(key, '(' .. ms(now), '+inf', true) end
end
return page
