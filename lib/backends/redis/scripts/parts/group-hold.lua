-- After a failure, an ordered group can be held until a release or a time. The hold is two members of `timers` that are
-- scored by that time: `held:<group>`, which reserves read, and `held-by:<token>`, which only its own release finds.
local function hold_group(token, ends_at)
  redis.call('ZADD', TIMERS, ms(ends_at), 'held:' .. group_of(token), ms(ends_at), 'held-by:' .. token)
end

local function release_group(token)
  local group, ends_at = group_of(token), redis.call('ZSCORE', TIMERS, 'held-by:' .. token)
  if not ends_at or redis.call('ZSCORE', TIMERS, 'held:' .. group) ~= ends_at then return end
  redis.call('ZREM', TIMERS, 'held:' .. group, 'held-by:' .. token)
  -- A reserve may have postponed the turn to the end of the hold.
  redis.call('ZREM', GROUP_TURNS, group)
  if #ready_in(group, 0, 1) > 0 then offer_turn(group) end
end
