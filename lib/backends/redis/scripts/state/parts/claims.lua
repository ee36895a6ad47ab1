-- Claims the new tracked jobs in `reserved`. The third value of each becomes the time, or a pair of that and its large body.
-- The 4 arguments from ARGV[at] on are the claim's length in ms (empty for none), the new version, the JSON fields to add,
-- and the claimable features as JSON.
local find, fields, lists, indexes = string.find, {}, {}, {}

local function is_claimable(body)
  -- A lazy job has no record to look for.
  if find(body, '"track":{"lazy":true', 1, true) then return false end
  if find(body, '"requires":["track"]}', -21, true) then return true end
  local required = match(body, '"requires":(%b[])}$', -#ARGV[at + 3] - 12) or ''
  for feature in string.gmatch(required, '%b""') do
    if not find(ARGV[at + 3], feature, 1, true) then return false end
  end
  return find(required, '"track"', 1, true)
end

-- Only the result of reserve-many.lua has a list of jobs for each queue, after a list of outcomes.
for _, jobs in ipairs(type(reserved[5]) == 'table' and type(reserved[3]) == 'table' and reserved[4] or { reserved }) do
  for i = 2, #jobs, 3 do
    if type(jobs[i]) ~= 'string' then break end
    -- The first delivery of a job with the default lease.
    local id = match(jobs[i + 1], '^q1|2|1|0|0|0||[^|]*|[^|]*|[^|]*|([^|]*)')
    if id and is_claimable(jobs[i + 2] == '' and jobs[i + 1] or jobs[i + 2]) then
      local n = #fields + 1
      fields[n], lists[n], indexes[n] = 'job\t' .. id, jobs, i
    end
  end
end

-- The record keeps its expiry, so no index changes. It must outlast the claim by a day.
local earliest, left, seen = now + ARGV[at] + 86400000, #fields, {}

-- Returns the record with the claim, or nil unless it is new.
local function with_claim(record)
  local expires, after_state = match(record, '^\n(%d+)\n%d+\n\nnew\n{"state":"waiting"()')
  local from, to = find(record, ',"attempts":0,', after_state, true)
  if not (expires and from and tonumber(expires) > earliest) then return nil end
  return record_head('', expires, '') .. ARGV[at + 1] .. '\n{"state":"running"' .. sub(record, after_state, from)
    .. '"attempts":1,' .. ARGV[at + 2] .. sub(record, to)
end

-- Asking each shard is faster than hashing the names in Lua. An error must not lose the jobs, which are leased.
for shard = 1, 4 do
  if left == 0 then break end
  local records = redis.pcall('HMGET', KEYS[shard], unpack(fields, 1, left))
  left = 0
  for n = 1, #records do
    local field, jobs, i = fields[n], lists[n], indexes[n]
    if not records[n] then
      left = left + 1
      fields[left], lists[left], indexes[left] = field, jobs, i
    elseif not seen[field] then
      local record = with_claim(records[n])
      seen[field] = record and redis.pcall('HSET', KEYS[shard], field, record) == 0
      if seen[field] then jobs[i + 2] = jobs[i + 2] == '' and result[1] or { result[1], jobs[i + 2] } end
    end
  end
end
