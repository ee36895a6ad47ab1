-- Deletes expired records of all kinds.
-- KEYS: records, due, listed, expiry
-- ARGV: limit.
-- Result: the number deleted.
-- @include shards, record
check_types()
return each_shard(function(first)
  local fields = redis.call('ZRANGEBYSCORE', EXPIRY, '-inf', time_text(now), 'LIMIT', 0, ARGV[first])
  delete(fields, records_of(fields))
  return #fields
end)
