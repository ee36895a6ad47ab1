-- Finds a job by its id, or by its unique key.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, outcomes
-- ARGV: three values for parts/search.lua, then a unique key (or empty). With a key, the id is that of its holder.
-- Result: a cursor, or 0 if the job is not found, or -1 if it is not found although it holds the key. Otherwise the
-- state, the member, the time at which that state ends, the large body (or empty), and the token of a reservation.
-- @types-first
-- @include locators-key, now, member, groups, member-in, notes, locators, ended, search, found-job
local by_key = ARGV[4] ~= ''
local id = by_key and redis.call('HGET', UNIQUE, ARGV[4]) or not by_key and ARGV[1]
if not id then return 0 end
local found, cursor = search(id, by_key)
if not found then return cursor or by_key and -1 or 0 end
local result = describe_found(found)
if RUNNING_OF[found.name] then result[5] = found.value end
return result
