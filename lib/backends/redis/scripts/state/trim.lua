-- Deletes records from a group, unless they have moved since they were listed.
-- KEYS: records, due, listed, expiry
-- ARGV: their members of LISTED.
-- Result: the number deleted.
-- @include ../../parts/packed, shards, record
check_types()
return each_shard(function(first, last)
  local fields = {}
  for i = first, last do fields[#fields + 1] = field_of(ARGV[i]) end
  local deleted, records, stale = {}, {}, {}
  for n, record in ipairs(records_of(fields)) do
    local member = ARGV[first + n - 1]
    local _, _, place = parse(record)
    if place and member_of(fields[n], place) == member then
      deleted[#deleted + 1], records[#records + 1] = fields[n], record
    else
      stale[#stale + 1] = member
    end
  end
  delete(deleted, records)
  call_with('ZREM', LISTED, stale)
  return #deleted
end)
