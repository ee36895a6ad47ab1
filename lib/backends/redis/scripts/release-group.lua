-- Ends the hold that a failure has put on its ordered group.
-- KEYS: prioritized, timers, group-ready, group-turns
-- ARGV: the token of the failed delivery.
-- @types-first
-- @include now, groups, group-hold, when-full
run_when_full()
release_group(ARGV[1])
