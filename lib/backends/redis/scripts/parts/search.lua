-- Finds a job by its locator, or else by one page of a scan. ARGV[1] is the id, ARGV[2] is how many values of each key to
-- scan (or empty for all), and ARGV[3] is the cursor (or empty).
-- @include located
local PAGE_SIZE = 1000

-- In the order in which a job moves, so that a job that becomes ready or reserved between two pages is not missed.
local SCANNED = { 'delayed', 'pending', 'prioritized', 'leased', 'group-delayed', 'group-ready', 'group-leased' }

local place, offset, began = string.match(ARGV[3], '^(%d+) (%d+) (%S+)$')
place, offset, began = tonumber(place) or 1, tonumber(offset) or 0, tonumber(began) or now

-- The offset counts from the end at which jobs join, so it stays valid while workers take jobs from the other end.
-- It stops at the first value for which `visit` returns a job.
local function scan(visit, id)
  local left, depth = PAGE_SIZE, tonumber(ARGV[2]) or math.huge
  while SCANNED[place] do
    if left == 0 then return nil, string.format('%d %d %s', place, offset, ms(began)) end
    local name, count = SCANNED[place], math.min(left, depth - offset)
    local values = name == 'pending' and redis.call('LRANGE', PENDING, offset, offset + count - 1)
      or redis.call('ZRANGE', KEY[name], -offset - count, -offset - 1)
    for i, value in ipairs(values) do
      local found = visit(name, value, id)
      if found then
        found.index = offset + i - 1
        return found
      end
    end
    left, offset = left - #values, offset + #values
    if #values < count or offset >= depth then place, offset = place + 1, 0 end
  end
end

-- A move or an export removes the oldest jobs, which the scan would reach last. `visit` is like that of `scan()`.
local function among_oldest(visit, id)
  local values = redis.call('LRANGE', PENDING, -100, -1)
  for i = #values, 1, -1 do
    local found = visit('pending', values[i], id)
    if found then
      found.index = i - #values - 1
      return found
    end
  end
  for _, value in ipairs(redis.call('ZRANGE', KEY.prioritized, 0, 99)) do
    local found = visit('prioritized', value, id)
    if found then return found end
  end
end

-- Returns the job with the name of its key, the value in that key and its member. Otherwise returns nil, and a cursor if
-- the scan is not finished.
local function search(id, is_known_to_exist)
  local found, had_locator = by_locator(id)
  if found then return found end
  if not had_locator and not is_known_to_exist and has_ended(id) then return nil end
  local oldest = ARGV[2] == '' and ARGV[3] == '' and among_oldest(job_at, id)
  if oldest then return oldest end
  return scan(job_at, id)
end
