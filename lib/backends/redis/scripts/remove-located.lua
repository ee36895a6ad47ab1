-- Removes ready or delayed jobs by their locators or among the oldest, without a scan.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes, outcomes
-- ARGV: three empty values for parts/search.lua, then the ids.
-- Result: for each id, the result of remove-job.lua, or 0 if that script must look for the job.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search, without-scan, end-job
local outcomes = {}
for i = 4, #ARGV do
  local found = without_scan(ARGV[i])
  outcomes[i - 3] = found and not RUNNING_OF[found.name] and remove_job(found) or 0
end
if has_freed_locator then remove_stale_locators() end
return outcomes
