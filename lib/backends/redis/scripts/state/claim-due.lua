-- Leases the due records of a kind by moving their due time. It drops the index entries of expired and missing records.
-- KEYS: records, due, listed, expiry
-- ARGV: kind, limit, length of the lease in milliseconds.
-- Result: the earliest due time afterwards or nil, followed by the field and the text of each leased record.
-- @include shards, record, due
check_types()
return each_shard(function(first)
  local kind, leased_until = ARGV[first], time_text(now + ARGV[first + 2])
  local result = { false }
  for _, member in ipairs(due_members(kind, ARGV[first + 1])) do
    local field = field_of(member)
    local record = redis.call('HGET', RECORDS, field)
    local due, expires = parse(record)
    -- The removal comes first, because it lets the script write on a full server.
    redis.call('ZREM', DUE, member)
    if due == due_time_of(member) and not has_expired(expires) then
      redis.call('ZADD', DUE, 0, member_of(field, leased_until))
      redis.call('HSET', RECORDS, field, leased_until .. string.sub(record, #due + 1))
      result[#result + 1] = field
      result[#result + 1] = record
    end
  end
  result[1] = next_due_time(kind)
  return result
end)
