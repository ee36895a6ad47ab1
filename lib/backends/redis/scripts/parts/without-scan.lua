-- Finds one of many jobs by its locator, or else among the oldest jobs, which are read once. Most jobs without a locator are
-- asked for in the order of their push. It returns the same as `by_locator()` of parts/search.lua.
local oldest

local function remember(name, value)
  local member = member_in(KEY[name], value)
  local job = member and read(member)
  if job and not oldest[job[10]] then oldest[job[10]] = { name = name, value = value, member = member, job = job, index = -1 } end
end

-- Each job leaves `oldest` once it is found, because the caller may remove it and then ask for the same id again.
local function without_scan(id)
  local found, had_locator = by_locator(id)
  if had_locator then
    if oldest then oldest[id] = nil end
    return found, true
  end
  if not oldest then
    oldest = {}
    among_oldest(remember)
  end
  found, oldest[id] = oldest[id], nil
  return found, false
end
