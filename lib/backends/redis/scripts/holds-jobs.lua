-- Checks whether a queue has ready, delayed or reserved jobs.
-- KEYS: pending, delayed, leased, running, prioritized, group-ready, group-delayed, group-running
-- ARGV: none.
-- Result: 1 or 0.
return redis.call('EXISTS', unpack(KEYS)) > 0 and 1 or 0
