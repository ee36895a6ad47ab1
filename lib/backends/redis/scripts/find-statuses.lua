-- Finds the outcomes or else the messages of lazy jobs, without a scan.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running, outcomes, outcome-times
-- ARGV: their ids.
-- Result: the time. Then for each id 0, or the text of its outcome and the time of its end, or the first four values of
-- find-job.lua and the claim (or empty).
-- @include packed, locators-key, now, member, groups, member-in, locate, notes, locators, located, found-job
local function find(id)
  local text = redis.call('HGET', OUTCOMES, id)
  if text then return { text, redis.call('ZSCORE', OUTCOME_TIMES, id) or '0' } end
  local found = by_locator(id)
  if not found then return 0 end
  local reply = describe_found(found)
  -- Every lease has the claim of its reserve, but only that of the first delivery counts.
  local is_first = (tonumber(found.job[2]) or 3) <= 2
  reply[5] = is_first and claim_in_lease(id) or redis.call('HGET', LOCATORS, lost_claim_field(id)) or ''
  return reply
end

local replies = { math.floor(now) }
for i = 1, #ARGV do replies[i + 1] = find(ARGV[i]) end
return replies
