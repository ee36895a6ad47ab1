-- Deletes outcomes.
-- KEYS: outcomes, outcome-times
-- ARGV: their ids, at most 1000.
-- @types-first
redis.call('HDEL', OUTCOMES, unpack(ARGV))
return redis.call('ZREM', OUTCOME_TIMES, unpack(ARGV))
