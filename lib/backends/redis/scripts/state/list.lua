-- Lists a part of a group, in order.
-- KEYS: records, due, listed, expiry
-- ARGV: kind and group with a tab between them, the position and name to start after (or empty), limit, 1 to list backwards (or 0).
-- Result: the members of LISTED.
-- @include shards
return each_shard(function(first)
  local group, after, limit, backwards = unpack(ARGV, first, first + 3)
  if backwards == '1' then
    local from = '(' .. group .. (after == '' and '\n' or '\t' .. after)
    return redis.call('ZREVRANGEBYLEX', LISTED, from, '(' .. group .. '\t', 'LIMIT', 0, limit)
  end
  return redis.call('ZRANGEBYLEX', LISTED, '(' .. group .. '\t' .. after, '(' .. group .. '\n', 'LIMIT', 0, limit)
end)
