-- Removes one batch of a group's jobs. Its ready jobs are one range, but its delayed ones are among those of all groups.
-- KEYS: pending, delayed, running, prioritized, unique, bodies, group-ready, group-delayed, group-running, group-permits, group-turns, group-sizes
-- ARGV: group, 'ready' or 'delayed', then the cursor's values, if any.
-- Result: the number removed, then the values of the next cursor unless that state is finished.
-- @types-first
-- @include locators-key, now, member, groups, notes, locators, when-full
run_when_full()
local MOST_REMOVED, MOST_READ = 100, 500
local group, removed = ARGV[1], 0

local function remove(key, entry)
  redis.call('ZREM', key, entry)
  discard_entry(entry)
  removed = removed + 1
end

local function clear_ready()
  for _, entry in ipairs(ready_in(group, 0, MOST_REMOVED)) do remove(GROUP_READY, entry) end
  return removed == MOST_REMOVED and { 'more' } or {}
end

-- The cursor is that of clear-matching.lua. The search ends early when the group has only running jobs left.
local function clear_delayed()
  if (tonumber(redis.call('ZSCORE', GROUP_SIZES, group)) or 0) == permits_of(group, false, -1) then return {} end
  local first = ARGV[3] and index_in(GROUP_DELAYED, ARGV[3], ARGV[4]) or 0
  for i, entry in ipairs(redis.call('ZRANGE', GROUP_DELAYED, first, first + MOST_READ)) do
    if i > MOST_READ or removed == MOST_REMOVED then return { redis.call('ZSCORE', GROUP_DELAYED, entry), entry } end
    if group_of(entry) == group then remove(GROUP_DELAYED, entry) end
  end
  return {}
end

local cursor = ARGV[2] == 'ready' and clear_ready() or clear_delayed()
remove_stale_locators()
return { removed, unpack(cursor) }
