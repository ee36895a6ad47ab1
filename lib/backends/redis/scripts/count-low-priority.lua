-- Counts the ready jobs with a negative rank, whose scores begin at AFTER_TIMED of parts/ready.lua.
-- KEYS: prioritized
-- ARGV: none.
-- Result: the count.
return redis.call('ZCOUNT', PRIORITIZED, '4398046511104', '+inf')
