-- Reads a page of all records, including expired ones.
-- KEYS: records, due, listed, expiry
-- ARGV: the cursor of HSCAN, and roughly how many records to return.
-- Result: the next cursor, and a list of fields and texts. It is empty if the user may not run HSCAN.
-- @include shards
check_types()
return each_shard(function(first)
  local page = redis.pcall('HSCAN', RECORDS, ARGV[first], 'COUNT', ARGV[first + 1])
  return page.err and {} or page
end)
