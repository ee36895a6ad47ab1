local function job_at(name, value, id)
  local member = member_in(KEY[name], value)
  local job = member and string.find(member, id, 1, true) and read(member)
  if job and job[10] == id then return { name = name, value = value, member = member, job = job } end
end

-- Returns the job unless its locator is missing or stale, and whether there is a locator.
local function by_locator(id)
  local locator = redis.pcall('HGET', LOCATORS, id)
  if type(locator) ~= 'string' then return nil, false end
  local name, value = follow(locator)
  return name and job_at(name, value, id), true
end
