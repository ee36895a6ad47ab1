-- Counts the expired records of all kinds.
-- KEYS: records, due, listed, expiry
-- ARGV: none.
-- Result: their number.
-- @include shards, record
return each_shard(function()
  return redis.call('ZCOUNT', EXPIRY, '-inf', time_text(now))
end)
