-- Removes one ready or delayed job.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes
-- ARGV: three values for parts/search.lua.
-- Result: a cursor, or 0 if there is no such job. Otherwise 1, or 2 if the job may have held its group.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search
local found, cursor = search(ARGV[1])
if not found or RUNNING_OF[found.name] then return cursor or 0 end
-- LREM searches from the end at which jobs join, as the scan does.
if found.name == 'pending' then redis.call('LREM', PENDING, 1, found.value) else redis.call('ZREM', KEY[found.name], found.value) end
if string.find(found.name, '^group') then discard_entry(found.value) else free(found.job) end
note_end(found.job)
if changed_locators > 0 then remove_stale_locators() end
return found.name == 'group-delayed' and 2 or 1
