-- store-plain.lua for tracked jobs, which wait in `prioritized` and have locators.
-- KEYS: prioritized
-- ARGV: as there.
-- Result: the number of jobs. All are stored. ZADD is the first write, so it is the check of the key's type.
-- @include packed, locators-key, now, formats
local find, sub = string.find, string.sub
local stored = 0
for i = 4, #ARGV do
  local lines, at, members, locators, n = ARGV[i], 1, { '', '' }, { '', '' }, 0
  while at <= #lines do
    local id_end = find(lines, '\n', at, true)
    local body_end = find(lines, '\n', id_end + 1, true) or #lines + 1
    local id, since = sub(lines, at, id_end - 1), due_after(0)
    local head = ARGV[3] .. id .. '|' .. since .. '|||'
    members[n + 1], members[n + 2] = since, head .. sub(lines, id_end + 1, body_end - 1)
    locators[n + 1], locators[n + 2] = id, locator_of('prioritized', since, head)
    at, n = body_end + 1, n + 2
  end
  redis.call('ZADD', PRIORITIZED, unpack(members))
  redis.call('HSET', LOCATORS, unpack(locators))
  stored = stored + n / 2
end
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if ARGV[1] ~= '' then redis.pcall('PUBLISH', ARGV[1], ARGV[2]) end
return stored
