-- A write is 5 arguments: field, expected version (empty if the record must be absent), times (empty to delete), place, and
-- the text from the version on. The times are the due and the expiry time with a space in between. Each is empty, or
-- milliseconds after '@' (since 1970) or '+' (from now). `shard` has the keys by name.
local call, match, sub = redis.call, string.match, string.sub
local written_at = clock[1] .. sub('00000' .. clock[2], -6, -4)

-- Returns the key of an index, such as 'expiry', in the shard with this key of records.
local function index_key(records, name)
  return sub(records, 1, -#'records' - 1) .. name
end

-- Returns the text of a record up to its version (see parts/record.lua).
local function record_head(due, expires, place)
  return due .. '\n' .. expires .. '\n' .. written_at .. '\n' .. place .. '\n'
end

-- Returns false, or the error of a full server, on which the script may then write anyway (see ../../parts/when-full.lua).
local function probe_memory(key)
  local probe = redis.pcall('ZADD', key, 'XX', '0', '')
  if probe == 0 then return false end
  call('ZREM', key, '')
  -- Redis 6 puts the script's line in front of the error's code. Any other error is raised.
  return { err = match(probe.err, 'OOM .*') or call('ZADD', key, 'XX', '0', '') }
end

-- Returns whether the write at ARGV[i] expects this record, and the record's due time and place.
local function expects(i, record)
  local due, expires, place, version = parse(record)
  return (version and not has_expired(expires) and version or '') == ARGV[i + 1], due or '', place or ''
end

local function time_of(text)
  return text == '' and '' or time_text(sub(text, 2) + (sub(text, 1, 1) == '+' and math.floor(now) or 0))
end

local function remove_entries(shard, field, due, place)
  if due ~= '' then call('ZREM', shard.due, member_of(field, due)) end
  if place ~= '' then call('ZREM', shard.listed, member_of(field, place)) end
end

-- Most writes have the same times, and formatting a number is slow.
local times, due, expires = '', '', ''

-- An index entry without a record is harmless, so the new entries come first and the old ones go last.
local function put(i, shard, old_due, old_place)
  local field, place = ARGV[i], ARGV[i + 3]
  if ARGV[i + 2] ~= times then
    times, due, expires = match(ARGV[i + 2], '((%S*) ?(.*))')
    due, expires = time_of(due), time_of(expires)
  end
  if due ~= '' then call('ZADD', shard.due, '0', member_of(field, due)) end
  if place ~= '' then call('ZADD', shard.listed, '0', member_of(field, place)) end
  if expires ~= '' then call('ZADD', shard.expiry, expires, field) end
  if times == '' then
    call('HDEL', shard.records, field)
  else
    call('HSET', shard.records, field, record_head(due, expires, place) .. ARGV[i + 4])
  end
  remove_entries(shard, field, old_due ~= due and old_due or '', old_place ~= place and old_place or '')
  if expires == '' then call('ZREM', shard.expiry, field) end
end
