-- Finds out which groups have a record, which may have expired.
-- KEYS: records, due, listed, expiry
-- ARGV: for each group, its kind and its name with a tab between them.
-- Result: 1 or 0 for each.
-- @include ../../parts/packed, shards
return each_shard(function(first, last)
  local found = {}
  for i = first, last do
    found[#found + 1] = #redis.call('ZRANGEBYLEX', LISTED, '(' .. ARGV[i] .. '\t', '(' .. ARGV[i] .. '\n', 'LIMIT', 0, 1)
  end
  return found
end)
