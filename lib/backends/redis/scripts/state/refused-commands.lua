-- Checks the types of the keys, and tries the commands that only the state store needs. They change nothing.
-- KEYS: records, due, listed, expiry
-- ARGV: none.
-- Result: the names of those that the user may not run.
-- @include shards
check_types()
return each_shard(function()
  local refused = {}
  for _, command in ipairs({
    { 'HMGET', RECORDS, '' },
    { 'ZLEXCOUNT', LISTED, '-', '-' },
    { 'ZRANGEBYLEX', LISTED, '-', '-' },
    { 'ZREVRANGEBYLEX', LISTED, '-', '-' },
  }) do
    local reply = redis.pcall(unpack(command))
    if type(reply) == 'table' and reply.err then refused[#refused + 1] = command[1] end
  end
  return refused
end)
