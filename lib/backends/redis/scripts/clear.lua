-- Removes one batch of ready and delayed jobs with their large bodies, and frees their unique keys.
-- KEYS: pending, delayed, running, prioritized, unique, bodies, group-ready, group-delayed, group-running, group-permits, group-turns, group-sizes
-- ARGV: limit.
-- Result: the number removed. It is below the limit when none are left.
-- @types-first
-- @include locators-key, now, member, groups, notes, locators
local left = tonumber(ARGV[1])
local removed = 0

local function remove(member)
  local job = read(member)
  if job then free(job) end
  removed = removed + 1
end

for _, member in ipairs(redis.call('LRANGE', PENDING, -left, -1)) do remove(member) end
if removed > 0 then redis.call('LTRIM', PENDING, 0, -removed - 1) end
for _, key in ipairs({ PRIORITIZED, DELAYED }) do
  if removed >= left then break end
  local members = redis.call('ZRANGE', key, 0, left - removed - 1)
  for _, member in ipairs(members) do remove(member) end
  if #members > 0 then redis.call('ZREMRANGEBYRANK', key, 0, #members - 1) end
end
for _, key in ipairs({ GROUP_READY, GROUP_DELAYED }) do
  if removed >= left then break end
  local entries = redis.call('ZRANGE', key, 0, left - removed - 1)
  if #entries > 0 then redis.call('ZREMRANGEBYRANK', key, 0, #entries - 1) end
  for _, entry in ipairs(entries) do discard_entry(entry) end
  removed = removed + #entries
end
if is_empty() then redis.pcall('DEL', LOCATORS) end
return removed
