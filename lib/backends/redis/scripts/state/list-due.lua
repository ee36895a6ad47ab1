-- Lists the records of a kind that became due first. It changes nothing.
-- KEYS: records, due, listed, expiry
-- ARGV: kind, the due time and name to start after (or empty), limit.
-- Result: the members of DUE.
-- @include shards, record
return each_shard(function(first)
  local kind, after, limit = unpack(ARGV, first, first + 2)
  local start = '(' .. kind .. '\t'
  return redis.call('ZRANGEBYLEX', DUE, start .. after, start .. time_text(now + 1), 'LIMIT', 0, limit)
end)
