-- Returns the result of find-job.lua for a job that parts/search.lua has found.
local function describe_found(found)
  local state = RUNNING_OF[found.name] and 'reserved' or string.find(found.name, 'delayed') and 'delayed'
  local ends_at = state and redis.call('ZSCORE', KEY[found.name], found.value) or '0'
  local ref = found.job[13]
  return { tonumber(ends_at) > now and state or 'ready', found.member, ends_at, ref ~= '' and redis.call('HGET', BODIES, ref) or '' }
end
