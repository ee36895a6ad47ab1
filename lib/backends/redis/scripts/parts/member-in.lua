-- Returns the member of a value in one of the keys that hold jobs or tokens, or false for a token without a job.
local function member_in(key, value)
  if key == LEASED then return redis.call('HGET', RUNNING, value) end
  if key == GROUP_LEASED then value = redis.call('HGET', GROUP_RUNNING, value) end
  local is_grouped = key == GROUP_READY or key == GROUP_DELAYED or key == GROUP_LEASED
  return value and is_grouped and member_of(value) or value
end
