-- Writes or deletes each record that has the expected version. A full server only rejects new records, and not the status of a
-- lazy job, which it has already accepted.
-- KEYS: records, due, listed, expiry
-- ARGV: a channel and the message to publish there (empty for none), then 5 values for each write (see parts/put.lua).
-- Result: 2 values for each write that was not applied: its index from 0, and the current text, nil or the OOM error.
-- @include ../../parts/packed, shards, record, put
check_types()
local when_full, messages = probe_memory(EXPIRY), {}
local LAZY_STATUS = '^job\t' .. string.rep('%x', 12) .. 'f'
local results = each_shard(function(first, last)
  local shard, rejected = { records = RECORDS, due = DUE, listed = LISTED, expiry = EXPIRY }, {}
  if ARGV[first + 1] ~= '' then messages[#messages + 1] = ARGV[first + 1] end
  for i = first + 2, last, 5 do
    local record = call('HGET', RECORDS, ARGV[i])
    local is_expected, old_due, old_place = expects(i, record)
    if is_expected and not (when_full and ARGV[i + 1] == '' and not match(ARGV[i], LAZY_STATUS)) then
      put(i, shard, old_due, old_place)
    else
      rejected[#rejected + 1], rejected[#rejected + 2] = (i - first - 2) / 5, is_expected and when_full or record
    end
  end
  return rejected
end)
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if #messages > 0 then redis.pcall('PUBLISH', ARGV[2], table.concat(messages, '\n')) end
return results
