-- Moves the due time of the records that still have their versions, and changes nothing else.
-- KEYS: records, due, listed, expiry
-- ARGV: milliseconds from now, followed by the field and the version of each record.
-- Result: 0
-- @include shards, record
check_types()
return each_shard(function(first, last)
  local due_at = time_text(now + ARGV[first])
  for i = first + 1, last, 2 do
    local field = ARGV[i]
    local record = redis.call('HGET', RECORDS, field)
    local due, _, _, version = parse(record)
    if version == ARGV[i + 1] and due ~= '' then
      -- The removal comes first, because it lets the script write on a full server.
      redis.call('ZREM', DUE, member_of(field, due))
      redis.call('ZADD', DUE, 0, member_of(field, due_at))
      redis.call('HSET', RECORDS, field, due_at .. string.sub(record, #due + 1))
    end
  end
  return 0
end)
