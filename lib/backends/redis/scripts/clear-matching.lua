-- Examines one batch of the jobs in one key, and removes those that match a filter.
-- KEYS: pending, delayed, running, prioritized, unique, bodies, group-ready, group-delayed, group-running, group-permits, group-turns, group-sizes
-- ARGV: name of the key, five values that may be empty (state, time in the format of `pushedAt`, group, 'spare', and the token
-- of begin-removal.lua with a space and the number of its jobs that are left), then any cursor.
-- Result: the number removed, their ids if there is a token, the ids of the spared jobs, then the values of the next cursor
-- unless the key is finished.
-- @types-first
-- @include locators-key, now, member, ready, groups, notes, locate, locators, job-body, when-full
run_when_full()
local name, state, group = ARGV[1], ARGV[2], ARGV[4]
local token, flags_left = string.match(ARGV[6], '^(%S+) (%d+)$')
local BATCH = token and 300 or 1000
local ID = '^q1' .. string.rep('|[^|]*', 9) .. '|([^|]*)'
local removed, removed_ids, spared = 0, {}, {}

-- Returns the digits up to the second as one number, and the milliseconds.
local function parse_time(text)
  local seconds, fraction = string.match(type(text) == 'string' and text or '', '^(%d%d%d%d%-%d%d%-%d%dT%d%d:%d%d:%d%d)(%.?%d*)Z$')
  if seconds then return tonumber((string.gsub(seconds, '%D', ''))), tonumber(string.sub(string.sub(fraction, 2) .. '000', 1, 3)) end
end
local before_seconds, before_ms = parse_time(ARGV[3])

local function pushed_at(body)
  -- This package writes these two fields first. Only the body of another producer has to be decoded.
  local text = string.match(body, '^{"id":"%x*","pushedAt":"([^"]*)"')
  if text then return text end
  local is_json, fields = pcall(cjson.decode, body)
  return is_json and type(fields) == 'table' and fields.pushedAt
end

-- A spared job gets a locator, because the caller is about to remove it by its id.
local function spare(job)
  if not (ARGV[5] ~= '' and job and may_have_records(job)) then return false end
  spared[#spared + 1] = job[10]
  return true
end

local function count_removed(job)
  removed = removed + 1
  if token then removed_ids[removed] = job[10] end
end

-- With a token, only the flagged jobs are worth reading.
local function read_candidate(member)
  if token and not redis.call('HGET', LOCATORS, '?' .. token .. ' ' .. (string.match(member, ID) or '')) then return nil end
  return read(member)
end

local function matches(job)
  if token then return job ~= nil end
  if not before_seconds then return true end
  if not job then return false end
  local seconds, millis = parse_time(pushed_at(body_of(job)))
  return seconds and (seconds < before_seconds or seconds == before_seconds and millis < before_ms)
end

-- Returns the first and last index at which a key can have jobs of the group. Its ready jobs are one range. Its delayed ones
-- are among those of all groups, so they are searched for only if the group's size shows that there are any.
local function range_of_group(key)
  local first, after = index_in(GROUP_READY, '0', group .. '\t'), index_in(GROUP_READY, '0', group .. '\n')
  if key == GROUP_READY then return first, after - 1 end
  local size = tonumber(redis.call('ZSCORE', GROUP_SIZES, group)) or 0
  return 0, size == after - first + permits_of(group, false, -1) and -1 or math.huge
end

-- The cursor is the score and the value of the next job, so it stays valid while other jobs come and go.
local function clear_sorted(key)
  local is_grouped, due = string.find(name, '^group'), string.find(name, 'delayed') and redis.call('ZCOUNT', key, '-inf', ms(now))
  local from, to = 0, math.huge
  if group ~= '' then from, to = range_of_group(key) end
  local first = math.max(from, ARGV[7] and index_in(key, ARGV[7], ARGV[8]) or 0, state == 'delayed' and due or 0)
  local last = math.min(to, first + BATCH, state == 'ready' and due and due - 1 or math.huge)
  for i, value in ipairs(last < first and {} or redis.call('ZRANGE', key, first, last)) do
    if i > BATCH or bytes > MOST_BYTES then return redis.call('ZSCORE', key, value), value end
    local is_in_scope = group == '' or group_of(value) == group
    local job = is_in_scope and read_candidate(is_grouped and member_of(value) or value)
    local is_match = is_in_scope and matches(job)
    if is_match and spare(job) then
      locate(job, name, redis.call('ZSCORE', key, value), value, true)
    elseif is_match then
      redis.call('ZREM', key, value)
      if is_grouped then discard_entry(value) elseif job then free(job) end
      count_removed(job)
    end
  end
end

-- A script stops once LREM has passed this many jobs.
local MOST_PASSED = 20000

-- Whether to take a flagged job out of the list where it is. LREM passes a job in a small part of the time that moving it takes.
local function is_cheaper_alone(job, newer, older)
  return token and flags_left * math.min(newer, older) <= 20 * older and not may_have_records(job)
end

-- Removing from the middle of a list takes as long as the list is. So this only looks for the last match in delivery
-- order, and `trim_list` then works towards it from the front. The cursor is that of `pending` in scan-jobs.lua.
local function search_list(unread)
  unread = math.min(unread, PENDING_SIZE)
  if unread == 0 then return end
  local passed = 0
  for _, member in ipairs(redis.call('LRANGE', PENDING, -unread, math.min(BATCH - unread - 1, -1))) do
    if bytes > MOST_BYTES or passed > MOST_PASSED then break end
    local job, newer = read_candidate(member), PENDING_SIZE - removed - unread
    unread = unread - 1
    if matches(job) then
      if not is_cheaper_alone(job, newer, unread) then return 'trim', unread + 1 end
      redis.call('LREM', PENDING, newer < unread and 1 or -1, member)
      free(job)
      count_removed(job)
      passed = passed + math.min(newer, unread)
    end
  end
  if unread > 0 then return 'search', unread end
end

-- The jobs that stay move to `prioritized` in their order, where they wait as keyed jobs do; see parts/ready.lua.
-- The jobs of one push share a time. So `locators` keeps the last score, or a later clear would mix its jobs with these.
local function trim_list(left)
  local score = tonumber(redis.pcall('HGET', LOCATORS, '#moved')) or 0
  local members, taken, matched = redis.call('LRANGE', PENDING, -math.min(left, BATCH), -1), 0, {}
  while taken < #members and bytes <= MOST_BYTES do
    local member = members[#members - taken]
    local job = read_candidate(member)
    local is_match = matches(job)
    if is_match and not spare(job) then
      matched[#matched + 1] = job
      count_removed(job)
    else
      score = math.max(score + 0.0005, math.min(now, ready_since(member)))
      redis.call('ZADD', PRIORITIZED, string.format('%.17g', score), member)
      locate(job, 'prioritized', string.format('%.17g', score), member, is_match)
    end
    taken = taken + 1
  end
  if score > 0 then redis.pcall('HSET', LOCATORS, '#moved', string.format('%.17g', score)) end
  redis.call('LTRIM', PENDING, 0, -taken - 1)
  for _, job in ipairs(matched) do free(job) end
  if taken > 0 and taken < left then return 'trim', left - taken end
end

local function clear_batch()
  if name ~= 'pending' then return clear_sorted(KEY[name]) end
  if ARGV[7] == 'trim' then return trim_list(tonumber(ARGV[8])) end
  return search_list(tonumber(ARGV[8]) or math.huge)
end

local cursor = { clear_batch() }
remove_stale_locators()
return { removed, removed_ids, spared, unpack(cursor) }
