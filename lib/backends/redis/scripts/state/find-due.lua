-- Finds out when the records of a kind are due. It changes nothing.
-- KEYS: records, due, listed, expiry
-- ARGV: kind, limit.
-- Result: the earliest due time or nil, followed by the due times of up to `limit` records that are due now.
-- @include shards, record, due
-- It removes nothing. A replica rejects it, which is how an idle worker notices a failover of its state store.
redis.call('ZREM', KEYS[2], '')
return each_shard(function(first)
  local kind, limit = ARGV[first], ARGV[first + 1]
  local times = { next_due_time(kind) }
  if times[1] and tonumber(times[1]) <= now then
    for i, member in ipairs(due_members(kind, limit)) do times[i + 1] = due_time_of(member) end
  end
  return times
end)
