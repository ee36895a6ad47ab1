-- Examines one batch of the jobs in one key, and removes those that match a filter.
-- KEYS: pending, delayed, running, prioritized, unique, bodies, group-ready, group-delayed, group-running, group-permits, group-turns, group-sizes
-- ARGV: name of the key, four values that may be empty (state, time in the format of `pushedAt`, group, 'spare'), then any cursor.
-- Result: the number removed, the ids of the spared jobs, then the values of the next cursor unless the key is finished.
-- @types-first
-- @include locators-key, now, member, ready, groups, notes, locate, locators, when-full
run_when_full()
local BATCH, MOST_BYTES = 1000, 8000000
local name, state, group = ARGV[1], ARGV[2], ARGV[4]
local removed, bytes, spared = 0, 0, {}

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

local function body_of(job)
  local body = job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or job.body
  bytes = bytes + #body
  return body
end

-- The test of `mayHaveRecords()`. A spared job gets a locator, because the caller is about to remove it by its id.
local function spare(job)
  local body = ARGV[5] ~= '' and job and job[1] == '2' and body_of(job)
  if not (body and (string.find(body, '"track"', 1, true) or string.find(body, '"batch"', 1, true))) then return false end
  spared[#spared + 1] = job[10]
  return true
end

local function matches(job)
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
  local first = math.max(from, ARGV[6] and index_in(key, ARGV[6], ARGV[7]) or 0, state == 'delayed' and due or 0)
  local last = math.min(to, first + BATCH, state == 'ready' and due and due - 1 or math.huge)
  for i, value in ipairs(last < first and {} or redis.call('ZRANGE', key, first, last)) do
    if i > BATCH or bytes > MOST_BYTES then return redis.call('ZSCORE', key, value), value end
    local is_in_scope = group == '' or group_of(value) == group
    local job = is_in_scope and read(is_grouped and member_of(value) or value)
    local is_match = is_in_scope and matches(job)
    if is_match and spare(job) then
      locate(job, name, redis.call('ZSCORE', key, value), value, true)
    elseif is_match then
      redis.call('ZREM', key, value)
      if is_grouped then discard_entry(value) elseif job then free(job) end
      removed = removed + 1
    end
  end
end

-- Removing from the middle of a list takes as long as the list is. So this only looks for the last match in delivery
-- order, and `trim_list` then works towards it from the front.
local function search_list(offset)
  local members = redis.call('LRANGE', PENDING, offset, offset + BATCH - 1)
  for i, member in ipairs(members) do
    if bytes > MOST_BYTES then return 'search', offset + i - 1 end
    if matches(read(member)) then return 'trim', PENDING_SIZE - offset - i + 1, '0' end
  end
  if #members == BATCH then return 'search', offset + BATCH end
end

-- The jobs that stay move to `prioritized` in their order, where they wait as keyed jobs do; see parts/ready.lua.
local function trim_list(left, score)
  local members, taken, matched = redis.call('LRANGE', PENDING, -math.min(left, BATCH), -1), 0, {}
  while taken < #members and bytes <= MOST_BYTES do
    local member = members[#members - taken]
    local job = read(member)
    local is_match = matches(job)
    if is_match and not spare(job) then
      matched[#matched + 1], removed = job, removed + 1
    else
      score = math.max(score + 0.0005, math.min(now, ready_since(member)))
      redis.call('ZADD', PRIORITIZED, string.format('%.17g', score), member)
      locate(job, 'prioritized', string.format('%.17g', score), member, is_match)
    end
    taken = taken + 1
  end
  redis.call('LTRIM', PENDING, 0, -taken - 1)
  for _, job in ipairs(matched) do free(job) end
  if taken > 0 and taken < left then return 'trim', left - taken, string.format('%.17g', score) end
end

local function clear_batch()
  if name ~= 'pending' then return clear_sorted(KEY[name]) end
  if ARGV[6] == 'trim' then return trim_list(tonumber(ARGV[7]), tonumber(ARGV[8])) end
  return search_list(tonumber(ARGV[7]) or 0)
end

local cursor = { clear_batch() }
remove_stale_locators()
return { removed, spared, unpack(cursor) }
