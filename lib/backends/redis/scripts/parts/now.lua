-- The server's clock in milliseconds, to the microsecond.
local clock = redis.call('TIME')
local now = clock[1] * 1000 + clock[2] / 1000

local function ms(time)
  return string.format('%.3f', time)
end

-- The time at which a job becomes ready. Each is a microsecond later than the last, so that jobs with one delay keep their order.
local delayed_jobs = -1
local function due_after(delay)
  delayed_jobs = delayed_jobs + 1
  return ms(now + delay + delayed_jobs / 1000)
end
