-- Reads and removes the locators of parts/locate.lua.
-- @include sorted-index

-- The script's keys by name.
local KEY = {}
for _, key in ipairs(KEYS) do KEY[string.sub(key, #PENDING - #'pending' + 1)] = key end
local RUNNING_OF = { leased = KEY.running, ['group-leased'] = KEY['group-running'] }

-- Returns the name of the key and the value in it, or nil if the locator is stale.
local function follow(locator)
  local name, score, head = string.match(locator, '^(%S+) (%S+) (.*)$')
  if not name then return nil end
  local key = KEY[name]
  -- A script without the keys of deliveries cannot tell, and keeps the locator.
  if not key then return name end
  if RUNNING_OF[name] then return redis.call('HEXISTS', RUNNING_OF[name], head) == 1 and name or nil, head end
  local function is_job(value) return value and string.sub(value, 1, #head) == head end
  local value = name == 'group-ready' and redis.call('ZRANGE', key, '[' .. head, '+', 'BYLEX', 'LIMIT', 0, 1)[1]
    or redis.call('ZRANGEBYSCORE', key, score, score, 'LIMIT', 0, 1)[1]
  if value and not is_job(value) then
    local index = index_in(key, score, head)
    value = redis.call('ZRANGE', key, index, index)[1]
  end
  if is_job(value) then return name, value end
end

local function is_empty()
  return KEY.running and redis.call('EXISTS', PENDING, PRIORITIZED, DELAYED, GROUP_READY, GROUP_DELAYED, RUNNING, GROUP_RUNNING) == 0
end

-- What an empty queue has left in `locators` is the notes of parts/notes.lua, and stale locators.
local function remove_stale_locators()
  local size = redis.pcall('HLEN', LOCATORS)
  if type(size) == 'number' and size > 0 and size <= MOST_DELETED_AT_ONCE and is_empty() then redis.pcall('DEL', LOCATORS) end
end
