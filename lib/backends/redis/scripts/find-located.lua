-- Finds jobs by their locators, without a scan.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: three empty values for parts/search.lua, then the ids.
-- Result: for each id, the result of find-job.lua, or 0 if that script must look for the job.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search, found-job
local MOST_BYTES = 8000000
local replies, bytes = {}, 0
for i = 4, #ARGV do
  local found = bytes < MOST_BYTES and by_locator(ARGV[i])
  local reply = found and describe_found(found)
  if reply then bytes = bytes + #reply[2] + #reply[4] end
  replies[i - 3] = reply or 0
end
return replies
