-- The hash `locators` maps the id of a keyed or tracked job to '<name of a key> <score> <value without the body>'. The value
-- of a reserved job is its token, and its score is its claim, 'marked' or 0. A search has a fallback for a missing locator,
-- so an error in writing one is ignored. See ADR 0060.

-- Call after `value` was added to a sorted set. `job` is nil if the member is malformed.
local function locate(job, name, score, value, is_forced)
  if not job or not (is_forced or has_locator(job)) then return end
  redis.pcall('HSET', LOCATORS, job[10], locator_of(name, score, string.sub(value, 1, #value - #job.body)))
end

local function claim_in_lease(id)
  local locator = redis.pcall('HGET', LOCATORS, id)
  return type(locator) == 'string' and string.match(locator, '^%S*leased (%[%S*) ')
end
