-- Reads records, including expired ones.
-- KEYS: records, due, listed, expiry
-- ARGV: their fields. A line feed and a version that the caller knows may follow a field.
-- Result: the text of each, or nil. It is 1 if the record has the known version and has not expired.
-- @include ../../parts/packed, shards, record
return each_shard(function(first, last)
  local fields, known = {}, {}
  for n = 1, last - first + 1 do fields[n], known[n] = string.match(ARGV[first + n - 1], '([^\n]*)\n?(.*)') end
  local records = records_of(fields)
  for n = 1, #records do
    local _, expires, _, version = parse(known[n] ~= '' and records[n])
    if version == known[n] and not has_expired(expires) then records[n] = 1 end
  end
  return records
end)
