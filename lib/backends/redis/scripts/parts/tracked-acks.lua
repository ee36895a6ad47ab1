-- Call after the tokens from ARGV[first] to ARGV[last] were acknowledged, whose outcomes end any `outcomes`. The token of a
-- tracked job may contain its id (see parts/lease.lua), so that its locator is removed without reading its member.
local function end_tracked(first, last, outcomes)
  local ids, notes, time = {}, {}, '|' .. clock[1]
  for i = first, last do
    local id = (not outcomes or outcomes[#outcomes - last + i] == 1) and string.match(ARGV[i], '\f(%x+)\f')
    if id then ids[#ids + 1], notes[#notes + 1], notes[#notes + 2] = id, note_field(id), id .. time end
  end
  if #ids == 0 then return end
  local locators = redis.pcall('HMGET', LOCATORS, unpack(ids))
  for i = #ids, 1, -1 do
    if locates_waiting_job(locators[i]) then table.remove(ids, i) end
  end
  if #ids == 0 or type(redis.pcall('HDEL', LOCATORS, unpack(ids))) ~= 'number' then return end
  local waiting = redis.call('ZCARD', PRIORITIZED)
  if waiting < LONG_QUEUE then waiting = waiting + redis.call('LLEN', PENDING) + redis.call('ZCARD', DELAYED) end
  if waiting >= LONG_QUEUE then
    redis.pcall('HSET', LOCATORS, unpack(notes))
  elseif waiting == 0 and redis.call('EXISTS', RUNNING, LIMITS) == 0 and redis.call('HLEN', LOCATORS) <= MOST_DELETED_AT_ONCE then
    redis.pcall('DEL', LOCATORS)
  end
end
