-- The shortcut of commit.lua for its most frequent request: one 'push' of one job with one new record, which notifies no
-- listener. It leaves a record that exists to the rest of the script, because that record may have expired.
if #ARGV == 15 and ARGV[2] == '' and ARGV[5] == 'push' and ARGV[7] == '5' and ARGV[13] ~= '' then
  local shared_fields, _, _, shard, _, field, expiry, rest, id, body = unpack(ARGV, 6)
  local records = KEYS[shard + 0]
  if call('HEXISTS', records, field) == 0 then
    local expiry_key, since, expires = index_key(records, 'expiry'), due_after(0), time_of(expiry)
    local head = member_head(shared_fields .. '|' .. id, since, '', '')
    -- A key of the wrong type must stop the script before its first write.
    call('ZCARD', expiry_key)
    call('ZADD', base .. 'prioritized', since, head .. body)
    redis.pcall('HSET', base .. 'locators', id, locator_of('prioritized', since, head))
    call('ZADD', expiry_key, expires, field)
    call('HSET', records, field, record_head('', expires, '') .. rest)
    notify_workers()
    return { math.floor(now), 1 }
  end
end
