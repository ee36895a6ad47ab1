-- The keys and functions for every kind of job in the queue at `base`. Lua creates every function anew in each run, so a
-- script includes this in a function that it calls only for jobs with keys, groups or other options.
-- @derive-keys pending, delayed, leased, running, prioritized, unique, failed, bodies, place, limits, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes
local LOCATORS, OUTCOMES = base .. 'locators', base .. 'outcomes'
-- @include ../../parts/member, ../../parts/locate, ../../parts/ready, ../../parts/groups, ../../parts/notes
-- @include ../../parts/locators, ../../parts/ended, ../../parts/delivery, ../../parts/end-job

local function tidy()
  if has_freed_locator then remove_stale_locators() end
end
