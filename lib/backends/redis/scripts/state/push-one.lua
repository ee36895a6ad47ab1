-- The shortcut of commit.lua for its most frequent commit: one tracked job without options, and its new status.
-- KEYS: records, expiry, prioritized, locators
-- ARGV: a notification as in commit.lua. The record's field, its expiry as in parts/put.lua, and its text from the version
-- on. The job's id, the fields 1 to 10 of its member, and its body.
-- Result: as in commit.lua. A conflict only means that there is a record, which may have expired.
-- @include ../../parts/now, ../../parts/formats, record, put
local notification, field, expiry, rest, id, fields, body = unpack(ARGV)
if call('HEXISTS', RECORDS, field) == 1 then return { 0, 0 } end
-- A key of the wrong type must stop the script before its first write.
call('ZCARD', EXPIRY)
local since, expires = due_after(0), time_of(expiry)
local head = member_head(fields, since, '', '')
call('ZADD', PRIORITIZED, since, head .. body)
redis.pcall('HSET', LOCATORS, id, locator_of('prioritized', since, head))
call('ZADD', EXPIRY, expires, field)
call('HSET', RECORDS, field, record_head('', expires, '') .. rest)
if notification ~= '' then redis.pcall('PUBLISH', match(notification, '(%S+) (.*)')) end
return { math.floor(now), 1 }
