-- Writes or deletes each record that has the expected version. A full server only rejects new records.
-- KEYS: records, due, listed, expiry
-- ARGV: 5 values for each write: field, expected version (empty if the record must be absent), due time, expiry time, and
-- the text from the place on (empty to delete). A time is empty, or milliseconds after '@' (since 1970) or '+' (from now).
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

local written_at = string.format('\n%.0f\n', now)
local times = { [''] = '' }
local function time_of(text)
  if not times[text] then
    times[text] = time_text(string.sub(text, 2) + (string.sub(text, 1, 1) == '+' and now or 0))
  end
  return times[text]
end

local function add(list, one, other)
  local size = #list
  list[size + 1], list[size + 2] = one, other
end

local function reindex(index, field, old, new)
  if old and old ~= '' and old ~= new then add(index.removed, member_of(field, old)) end
  if new ~= '' then add(index.added, '0', member_of(field, new)) end
end

return each_shard(function(first, last)
  local fields = {}
  for i = first, last, 5 do fields[#fields + 1] = ARGV[i] end
  local records = records_of(fields)
  local rejected, puts, deleted, deleted_records = {}, {}, {}, {}
  local dues, places, expiries = { added = {}, removed = {} }, { added = {}, removed = {} }, { added = {}, removed = {} }

  for n, field in ipairs(fields) do
    local i = first + (n - 1) * 5
    local old_due, old_expires, old_place, version = parse(records[n])
    if version and has_expired(old_expires) then version = nil end
    if (version or '') ~= ARGV[i + 1] then
      add(rejected, n - 1, records[n])
    elseif when_full and not version then
      add(rejected, n - 1, when_full)
    elseif ARGV[i + 4] == '' then
      add(deleted, field)
      add(deleted_records, records[n])
    else
      local due, expires, text = time_of(ARGV[i + 2]), time_of(ARGV[i + 3]), ARGV[i + 4]
      add(puts, field, due .. '\n' .. expires .. written_at .. text)
      reindex(dues, field, old_due, due)
      reindex(places, field, old_place, string.match(text, '^[^\n]*'))
      if expires ~= '' then
        add(expiries.added, expires, field)
      elseif old_expires ~= '' then
        add(expiries.removed, field)
      end
    end
  end

  -- An index entry without a record is harmless, so the new entries come first and the old ones go last.
  local indexes = { [DUE] = dues, [LISTED] = places, [EXPIRY] = expiries }
  for key, index in pairs(indexes) do call_with('ZADD', key, index.added) end
  call_with('HSET', RECORDS, puts)
  for key, index in pairs(indexes) do call_with('ZREM', key, index.removed) end
  delete(deleted, deleted_records)
  return rejected
end)
