-- Stores new jobs that have no delay, priority, group, locator or large body.
-- KEYS: pending
-- ARGV: notification channel (empty for none), queue, the part of each member before its id, then strings with two
-- lines for each job: its id and its body.
-- Result: the number of jobs. All are stored. LPUSH is the first write, so it is the check of the key's type.
-- @include packed
-- A server's limit on the arguments of a request may also apply to the commands of a script.
local MOST = 3900
local find, sub = string.find, string.sub
-- The time in ms, as parts/now.lua writes it. Joining its digits is faster than formatting a number.
local clock = redis.call('TIME')
local micros = sub('00000' .. clock[2], -6)
local head, since = ARGV[3], '|' .. clock[1] .. sub(micros, 1, 3) .. '.' .. sub(micros, 4) .. '|||'
local members = {}
for i = 4, #ARGV do
  local lines, at = ARGV[i], 1
  while at <= #lines do
    local id_end = find(lines, '\n', at, true)
    local body_end = find(lines, '\n', id_end + 1, true) or #lines + 1
    members[#members + 1] = head .. sub(lines, at, id_end - 1) .. since .. sub(lines, id_end + 1, body_end - 1)
    at = body_end + 1
  end
end
for first = 1, #members, MOST do
  redis.call('LPUSH', PENDING, unpack(members, first, math.min(first + MOST - 1, #members)))
end
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if ARGV[1] ~= '' then redis.pcall('PUBLISH', ARGV[1], ARGV[2]) end
return #members
