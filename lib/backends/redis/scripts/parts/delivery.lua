-- A delivery is a token. `leased` scores it by the end of its lease, and `running` maps it to the job's member. It is
-- added to `leased` first and removed from there last, so every job in `running` can be redelivered. A token without a
-- member is not a delivery.
local function end_delivery(token)
  redis.call('HDEL', RUNNING, token)
  redis.call('ZREM', LEASED, token)
end
