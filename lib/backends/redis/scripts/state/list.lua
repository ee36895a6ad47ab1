-- Lists a part of a group, in order.
-- KEYS: records, due, listed, expiry
-- ARGV: kind and group with a tab between them, the position and name to start after (or empty), limit.
-- Result: the members of LISTED.
-- @include shards
return each_shard(function(first)
  local group, after, limit = unpack(ARGV, first, first + 2)
  return redis.call('ZRANGEBYLEX', LISTED, '(' .. group .. '\t' .. after, '(' .. group .. '\n', 'LIMIT', 0, limit)
end)
