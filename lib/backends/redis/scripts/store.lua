-- Stores jobs of one queue.
-- KEYS: pending, delayed, prioritized, unique, bodies, place, limits, group-ready, group-delayed, group-turns, group-sizes
-- ARGV: notification channel (empty for none), queue, 1 to store them even on a full server (or 0), then 8 values for
-- each job (see parts/store-job.lua).
-- Result: 1 for each job, or 0 if another job holds its unique key.
-- @types-first
-- @include packed, locators-key, now, member, locate, ready, groups, store-job, when-full
if ARGV[3] == '1' then run_when_full() end
local stored = store_jobs(4, #ARGV)
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if ARGV[1] ~= '' then redis.pcall('PUBLISH', ARGV[1], ARGV[2]) end
return stored
