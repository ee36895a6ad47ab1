-- Reads one page of all jobs of a queue. It goes on through the keys until its budget is spent, so it reads a small queue at
-- one instant. With the mark of an earlier scan, it leaves out the ready jobs that have not moved since that scan began.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: the most values to read, the most bytes to return, a mark (or empty), then any cursor.
-- Result: the members, their states, the index and text of each large body, a mark for this instant, then the values of the
-- next cursor unless the queue is finished. The states are joined by spaces. Each is empty for a ready job, or else 'd' (delayed)
-- or 'r' (reserved) and the time at which that ends.
-- @include now, member, ready, groups, member-in, locators

-- In the order in which a job moves; clear-matching.lua moves jobs from `pending` to `prioritized`. Only a requeue moves a job
-- back. It gives the job a new time or makes it delayed, so the next scan finds it. A delayed job has no time of its arrival,
-- so every scan returns all of them.
local SCANNED = {
  'leased', 'group-leased', 'delayed', 'pending', 'prioritized', 'group-delayed', 'group-ready', 'leased', 'group-leased',
}
-- A new job can be due this long before its push; see parts/store-job.lua.
local MARGIN_MS = 2000
local SINCE = '^q1' .. string.rep('|[^|]*', 10) .. '|([^|]*)|[^|]*|([^|]*)|'

local left, bytes_left = tonumber(ARGV[1]), tonumber(ARGV[2])
local members, ends, bodies = {}, {}, {}
-- A mark has two times. Ready jobs from before `since` have been returned. A due job joins `pending` with its due time, so
-- that list is not quite in order. But no job that has joined it since the mark has a time before `floor`.
local since, floor = string.match(ARGV[3], '^(%S+) (%S+)$')
since, floor = tonumber(since) or -math.huge, tonumber(floor) or -math.huge

local function is_spent()
  return left <= 0 or bytes_left <= 0
end

-- Returns the time of a member, if it has one. `ends_at` is the end of its delay or lease, or nil in a key of ready jobs.
local function visit(name, value, ends_at)
  left = left - 1
  local member = member_in(KEY[name], value)
  if not member then return end
  local time, ref = string.match(member, SINCE)
  time = tonumber(time)
  if not ends_at and time and time < since then return time end
  local body = ref and ref ~= '' and redis.call('HGET', BODIES, ref)
  members[#members + 1], bytes_left = member, bytes_left - #member - (body and #body or 0)
  if body then bodies[#bodies + 1] = { #members - 1, body } end
  ends[#members] = ends_at and tonumber(ends_at) > now and (RUNNING_OF[name] and 'r' or 'd') .. ends_at or ''
  return time
end

-- Reads from the newest job to the oldest. The cursor is how many are unread. Jobs join at the other end, so whatever
-- workers and removals take, the unread jobs are still among that many of the oldest.
local function scan_list(unread)
  unread = math.min(tonumber(unread) or math.huge, redis.call('LLEN', PENDING))
  if unread == 0 then return end
  for _, member in ipairs(redis.call('LRANGE', PENDING, -unread, math.min(left - unread - 1, -1))) do
    if (visit('pending', member) or floor) < floor then return end
    unread = unread - 1
    if unread > 0 and is_spent() then return unread end
  end
end

-- The cursor is the score and the value that were read last, so it stays valid while other jobs come and go.
local function scan_sorted(name, score, last)
  local key, is_ready = KEY[name], name == 'prioritized' or name == 'group-ready'
  local index = score and index_in(key, score, last) or 0
  if score and redis.call('ZRANGE', key, index, index)[1] == last then index = index + 1 end
  local function scan_until(after)
    if index >= after then return end
    local range = { 'ZRANGE', key, index, math.min(index + left, after) - 1, not is_ready and 'WITHSCORES' or nil }
    local values = redis.call(unpack(range))
    for i = 1, #values, is_ready and 1 or 2 do
      local value = values[i]
      visit(name, value, not is_ready and values[i + 1])
      index = index + 1
      if is_spent() then return redis.call('ZSCORE', key, value), value end
    end
  end
  if name == 'prioritized' and since > 0 then
    -- The scores from 0 are times; see parts/ready.lua.
    score, last = scan_until(redis.call('ZCOUNT', key, '-inf', '(0'))
    if score then return score, last end
    index = math.max(index, redis.call('ZCOUNT', key, '-inf', '(' .. ms(since)))
  end
  return scan_until(redis.call('ZCARD', key))
end

-- Reads from the latest due time to the earliest, with the cursor of `scan_sorted`. A job that is retried again and again is
-- due soon, so it has little time to move before the ready jobs are read.
local function scan_delayed(name, score, last)
  local key = KEY[name]
  local unread = score and index_in(key, score, last) or redis.call('ZCARD', key)
  if unread == 0 then return end
  local values = redis.call('ZRANGE', key, math.max(unread - left, 0), unread - 1, 'WITHSCORES')
  for i = #values - 1, 1, -2 do
    visit(name, values[i], values[i + 1])
    if is_spent() then return values[i + 1], values[i] end
  end
end

local first_due = tonumber(redis.call('ZRANGE', DELAYED, 0, 0, 'WITHSCORES')[2]) or now
local mark = ms(now - MARGIN_MS) .. ' ' .. ms(math.min(now - MARGIN_MS, first_due))
local function reply(...)
  return { members, table.concat(ends, ' '), bodies, mark, ... }
end

local cursor = { ARGV[5], ARGV[6] }
for place = tonumber(ARGV[4]) or 1, #SCANNED do
  if is_spent() then return reply(place) end
  local name = SCANNED[place]
  local scan = string.find(name, 'delayed') and scan_delayed or scan_sorted
  cursor = name == 'pending' and { scan_list(cursor[1]) } or { scan(name, cursor[1], cursor[2]) }
  if cursor[1] then return reply(place, unpack(cursor)) end
end
return reply()
