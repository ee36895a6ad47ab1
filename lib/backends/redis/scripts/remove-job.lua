-- Removes one ready or delayed job.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes, outcomes
-- ARGV: three values for parts/search.lua.
-- Result: a cursor, or 0 if there is no such job. Otherwise 1, or 2 if the job may have held its group.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search, end-job
local found, cursor = search(ARGV[1])
if not found or RUNNING_OF[found.name] then return cursor or 0 end
local outcome = remove_job(found)
if has_freed_locator then remove_stale_locators() end
return outcome
