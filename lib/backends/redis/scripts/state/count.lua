-- Counts a group, and lists its end.
-- KEYS: records, due, listed, expiry
-- ARGV: kind and group with a tab between them, how many members to list.
-- Result: the count, and the last members of LISTED.
-- @include shards
return each_shard(function(first)
  local from, to, limit = '(' .. ARGV[first] .. '\t', '(' .. ARGV[first] .. '\n', ARGV[first + 1]
  local last = limit == '0' and {} or redis.call('ZREVRANGEBYLEX', LISTED, to, from, 'LIMIT', 0, limit)
  return { redis.call('ZLEXCOUNT', LISTED, from, to), last }
end)
