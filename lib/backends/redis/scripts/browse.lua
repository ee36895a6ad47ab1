-- Lists one page of a queue's jobs in each given state. Ready jobs are in delivery order, first the plain ones and then those
-- of each group. The due jobs and expired leases that no reserve has moved yet come last.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: any of ready (or its parts low and usual), delayed and reserved, separated by spaces. Then offset and limit. The last is
-- how many of the jobs before the offset were merged into `pending`, or else `start` or `end` for where the offset counts from.
-- Result: the pages, with three values for each job: member, due time in ms, large body (or empty). The member is nil for a token without
-- a job, which still counts towards the page. A ready job has, in place of the time, the fourth argument for the next page.
-- @include now, member, ready, groups, member-in
local skip, limit, page, total

local function add(member, due)
  local job = member and read(member)
  page[#page + 1] = member
  page[#page + 1] = due
  page[#page + 1] = job and job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or ''
  limit = limit - 1
end

-- Whether the page includes a part of a section of this size. If not, the section is skipped.
local function begins_in(size)
  total = total + size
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

-- Bisects for how many of the jobs before the page are from `prioritized`, and not from `pending`.
local function merged_before(listed, timed)
  local low, high = math.max(skip - listed, 0), math.min(skip, timed)
  if tonumber(ARGV[4]) then return math.max(low, math.min(ARGV[4], high)) end
  local first = redis.call('ZCOUNT', PRIORITIZED, '-inf', '(0')
  while low < high do
    local middle = math.floor((low + high) / 2)
    local sorted = redis.call('ZRANGE', PRIORITIZED, first + middle, first + middle)[1]
    local plain = redis.call('LRANGE', PENDING, middle - skip, middle - skip)[1]
    if ready_since(sorted) <= ready_since(plain) then low = middle + 1 else high = middle end
  end
  return low
end

local function walk(list)
  local keys = ({ delayed = { DELAYED, GROUP_DELAYED }, reserved = { LEASED, GROUP_LEASED } })[list]
  for _, key in ipairs(keys or {}) do by_score(key, '(' .. ms(now), '+inf', true) end
  if keys then return end
  if list == 'low' then return by_score(PRIORITIZED, AFTER_TIMED, '+inf') end
  by_score(PRIORITIZED, '-inf', '(0')
  local listed, timed = redis.call('LLEN', PENDING), redis.call('ZCOUNT', PRIORITIZED, '0', '(' .. AFTER_TIMED)
  if begins_in(listed + timed) then
    local merged = merged_before(listed, timed)
    local sorted = part_of(PRIORITIZED, '0', timed, merged)
    local members, counts = merge(sorted, redis.call('LRANGE', PENDING, merged - skip - limit, merged - skip - 1), limit)
    for i, member in ipairs(members) do add(member, merged + counts[i]) end
    skip = 0
  end
  if list == 'ready' then walk('low') end
  by_score(GROUP_READY, '-inf', '+inf')
  for _, key in ipairs({ DELAYED, GROUP_DELAYED, LEASED, GROUP_LEASED }) do by_score(key, '-inf', ms(now)) end
end

local pages = {}
for list in string.gmatch(ARGV[1], '%S+') do
  skip, limit, page, total = tonumber(ARGV[2]), tonumber(ARGV[3]), {}, 0
  if ARGV[4] == 'end' then
    -- A walk without a limit to spend only counts.
    limit = 0
    walk(list)
    limit = math.min(ARGV[3], total - ARGV[2])
    skip = total - ARGV[2] - limit
  end
  walk(list)
  pages[#pages + 1] = page
end
return pages
