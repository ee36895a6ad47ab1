-- Writes or deletes each record that has the expected version. A full server only rejects new records.
-- KEYS: records, due, listed, expiry
-- ARGV: a channel and the message to publish there (empty for none). Then these lines for each write: field, expected
-- version (empty if the record must be absent), due and expiry time with a space in between, and the text from the place on
-- (empty to delete). A time is empty, or milliseconds after '@' (since 1970) or '+' (from now).
-- Result: 2 values for each write that was not applied: its index from 0, and the current text, nil or the OOM error.
-- @include ../../parts/packed, shards, record
check_types()
-- Neither command changes anything. The first fails on a full server, and the second lets the script write there anyway
-- (see ../parts/when-full.lua).
local probe = redis.pcall('ZADD', EXPIRY, 'XX', 0, '')
-- Redis 6 puts the script's line in front of the error's code.
local reason = type(probe) == 'table' and string.match(probe.err, 'OOM .*')
local when_full = reason and { err = reason }
redis.call('ZREM', EXPIRY, '')

local call, find, match, sub, unpack = redis.call, string.find, string.match, string.sub, unpack
local written_at = string.format('\n%.0f\n', now)

local function time_of(text)
  return text == '' and '' or time_text(sub(text, 2) + (sub(text, 1, 1) == '+' and now or 0))
end

-- Most writes have the same times, and formatting a number is slow.
local known_times = {}
local function times_of(text)
  local due, expires = match(text, '(.*) (.*)')
  due, expires = time_of(due), time_of(expires)
  known_times[text] = { due, expires, due .. '\n' .. expires .. written_at }
  return known_times[text]
end

local function add(list, one, other)
  list = list or {}
  local size = #list
  list[size + 1], list[size + 2] = one, other
  return list
end

-- Every tracked job is written three times, so the usual lists are reused, and the others are created when needed.
local fields, puts, expiries, places = {}, {}, {}, {}

-- unpack() takes only a few thousand values, so this writes up to 500 records. `base` is the position of the shard's first.
local function write(first, last, base, rejected)
  local count, put_count, expiry_count, place_count = 0, 0, 0, 0
  local dues, old_dues, old_places, old_expiries, deleted, deleted_records
  for i = first, last do
    count = count + 1
    fields[count] = sub(ARGV[i], 1, find(ARGV[i], '\n', 1, true) - 1)
  end
  local records = call('HMGET', RECORDS, unpack(fields, 1, count))

  for n = 1, count do
    local i, field, record = first + n - 1, fields[n], records[n]
    local expected, time_texts, text_at, place = match(ARGV[i], '^([^\n]*)\n([^\n]*)\n()([^\n]*)', #field + 2)
    local old_due, old_expires, old_place, version = parse(record)
    if version and has_expired(old_expires) then version = nil end
    if (version or '') ~= expected then
      add(rejected, i - base, record)
    elseif when_full and not version then
      add(rejected, i - base, when_full)
    elseif text_at > #ARGV[i] then
      deleted, deleted_records = add(deleted, field), add(deleted_records, record)
    else
      local times = known_times[time_texts] or times_of(time_texts)
      local due, expires = times[1], times[2]
      puts[put_count + 1], puts[put_count + 2] = field, times[3] .. sub(ARGV[i], text_at)
      put_count = put_count + 2
      if place ~= '' then
        places[place_count + 1], places[place_count + 2] = '0', member_of(field, place)
        place_count = place_count + 2
      end
      if expires ~= '' then
        expiries[expiry_count + 1], expiries[expiry_count + 2] = expires, field
        expiry_count = expiry_count + 2
      elseif old_expires ~= '' then
        old_expiries = add(old_expiries, field)
      end
      if due ~= '' then dues = add(dues, '0', member_of(field, due)) end
      if old_due and old_due ~= '' and old_due ~= due then old_dues = add(old_dues, member_of(field, old_due)) end
      if old_place and old_place ~= '' and old_place ~= place then
        old_places = add(old_places, member_of(field, old_place))
      end
    end
  end

  -- An index entry without a record is harmless, so the new entries come first and the old ones go last.
  if dues then call_with('ZADD', DUE, dues) end
  if place_count > 0 then call('ZADD', LISTED, unpack(places, 1, place_count)) end
  if expiry_count > 0 then call('ZADD', EXPIRY, unpack(expiries, 1, expiry_count)) end
  if put_count > 0 then call('HSET', RECORDS, unpack(puts, 1, put_count)) end
  if old_dues then call_with('ZREM', DUE, old_dues) end
  if old_places then call_with('ZREM', LISTED, old_places) end
  if old_expiries then call_with('ZREM', EXPIRY, old_expiries) end
  if deleted then delete(deleted, deleted_records) end
end

local messages
local results = each_shard(function(first, last)
  local rejected = {}
  if ARGV[first + 1] ~= '' then messages = add(messages, ARGV[first + 1]) end
  for from = first + 2, last, 500 do write(from, math.min(from + 499, last), first + 2, rejected) end
  return rejected
end)
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if messages then redis.pcall('PUBLISH', ARGV[2], table.concat(messages, '\n')) end
return results
