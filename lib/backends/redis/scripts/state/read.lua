-- Reads records, including expired ones.
-- KEYS: records, due, listed, expiry
-- ARGV: their fields.
-- Result: the text of each, or nil.
-- @include ../../parts/packed, shards
return each_shard(function(first, last)
  local fields = {}
  for i = first, last do fields[#fields + 1] = ARGV[i] end
  return records_of(fields)
end)
