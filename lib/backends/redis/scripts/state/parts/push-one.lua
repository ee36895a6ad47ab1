-- The shortcut of commit.lua for its most frequent request: one 'push' of one job with one new record, which notifies no
-- listener. It leaves the rest of the script to handle a record that exists, which may have expired, and a refused write.
if #ARGV == 15 and ARGV[2] == '' and ARGV[5] == 'push' and ARGV[7] == '5' and ARGV[13] ~= '' then
  local shared_fields, _, _, shard, _, field, expiry, rest, id, body = unpack(ARGV, 6)
  local records = KEYS[shard + 0]
  local expiry_key = index_key(records, 'expiry')
  -- This ZADD changes nothing. It finds a full server, a replica and a key of the wrong type before the first write.
  if redis.pcall('HEXISTS', records, field) == 0 and redis.pcall('ZADD', expiry_key, 'XX', '0', '') == 0 then
    local since, expires = due_after(0), time_of(expiry)
    local head = member_head(shared_fields .. '|' .. id, since, '', '')
    call('ZADD', base .. 'prioritized', since, head .. body)
    redis.pcall('HSET', base .. 'locators', id, locator_of('prioritized', since, head))
    call('ZADD', expiry_key, expires, field)
    call('HSET', records, field, record_head('', expires, '') .. rest)
    notify_workers()
    return { math.floor(now), 1 }
  end
end
