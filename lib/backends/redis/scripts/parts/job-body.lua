-- How many bytes of bodies this script has read, and after how many it should stop.
local bytes, MOST_BYTES = 0, 8000000

local function body_of(job)
  local body = job[13] ~= '' and redis.call('HGET', BODIES, job[13]) or job.body
  bytes = bytes + #body
  return body
end

-- The test of `mayHaveRecords()`.
local function may_have_records(job)
  local body = job[1] == '2' and body_of(job)
  return body and (string.find(body, '"track"', 1, true) or string.find(body, '"batch"', 1, true))
end
