-- Finds jobs by their locators or among the oldest, without a scan.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, outcomes
-- ARGV: three empty values for parts/search.lua, then the ids.
-- Result: for each id, the result of find-job.lua, or -1 if there is no such job, or 0 if that script must look for it.
-- A large result leaves out the last ids.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search, without-scan, found-job
local MOST_BYTES = 8000000
local replies, bytes, has_no_jobs = {}, 0, is_empty()
for i = 4, #ARGV do
  if bytes >= MOST_BYTES then break end
  local found, had_locator = without_scan(ARGV[i])
  local reply = found and describe_found(found)
  if reply then bytes = bytes + #reply[2] + #reply[4] end
  replies[i - 3] = reply or (has_no_jobs or not had_locator and has_ended(ARGV[i])) and -1 or 0
end
return replies
