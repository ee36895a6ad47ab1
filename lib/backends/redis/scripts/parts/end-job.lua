-- Returns the member of a delivery, or false if it is stale, and the entry of a grouped one.
local function running_member(token)
  local entry = group_of(token) and redis.call('HGET', GROUP_RUNNING, token)
  return entry and member_of(entry) or redis.call('HGET', RUNNING, token), entry
end

local function finish(token)
  if group_of(token) then end_group_delivery(token, true) else end_delivery(token) end
end

local function ack_job(token, member)
  finish(token)
  local job = read(member)
  note_end(job)
  if not job then return end
  local locator = has_locator(job) and redis.pcall('HGET', LOCATORS, job[10])
  free(job)
  if locates_waiting_job(locator) then redis.pcall('HSET', LOCATORS, job[10], locator) end
end

-- Removes a waiting job that parts/search.lua has found. Returns 1, or 2 if the job may have held its group.
local function remove_job(found)
  -- LREM searches from the end at which the job was found.
  local from = (found.index or 0) < 0 and -1 or 1
  if found.name == 'pending' then redis.call('LREM', PENDING, from, found.value) else redis.call('ZREM', KEY[found.name], found.value) end
  if string.find(found.name, '^group') then discard_entry(found.value) else free(found.job) end
  -- clear-matching.lua gives locators to other jobs too.
  if found.job[1] ~= '1' and not has_locator(found.job) then redis.pcall('HDEL', LOCATORS, found.job[10]) end
  note_end(found.job)
  return found.name == 'group-delayed' and 2 or 1
end
