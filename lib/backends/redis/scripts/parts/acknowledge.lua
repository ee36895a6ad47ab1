-- Acknowledges the tokens from ARGV[first] on. Their jobs must have no unique key, large body or follow-ups. Appends 1
-- for each, or 0 if it is stale.
local function acknowledge(first, answer)
  if first > #ARGV then return answer end
  for i = first, #ARGV do answer[#answer + 1] = redis.call('HDEL', RUNNING, ARGV[i]) end
  -- This must come last; see parts/delivery.lua.
  redis.call('ZREM', LEASED, unpack(ARGV, first))
  return answer
end
