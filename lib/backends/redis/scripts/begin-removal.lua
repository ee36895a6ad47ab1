-- Removes those of some jobs that have a locator, wait, and have no records. It flags the ids without a locator for
-- clear-matching.lua. A flag is a field of `locators` with the caller's token in its name, so no other caller touches it.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes, outcomes
-- ARGV: the token, then the ids.
-- Result: for each of the first ids, 1 if its job was removed, 0 if it stays, or -1 if the id was flagged.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, located, end-job, job-body, when-full
run_when_full()
local outcomes = {}
for i = 2, #ARGV do
  if bytes > MOST_BYTES then break end
  local found, outcome = by_locator(ARGV[i]), 0
  if not found then
    redis.call('HSET', LOCATORS, '?' .. ARGV[1] .. ' ' .. ARGV[i], '')
    outcome = -1
  elseif not RUNNING_OF[found.name] and not may_have_records(found.job) then
    remove_job(found)
    outcome = 1
  end
  outcomes[i - 1] = outcome
end
remove_stale_locators()
return outcomes
