-- `timers` has the rate and the pause of each group, scored by the time in ms from which they have no effect. The group
-- '' is the whole queue. The rates are those of lib/contract/limits.ts.
local function timer(kind, group)
  return tonumber(redis.call('ZSCORE', TIMERS, kind .. ':' .. group)) or 0
end

local function interval_of(rate)
  return rate.pace and rate.pace.intervalMs or rate.perSeconds * 1000 / rate.max
end

local function burst_of(rate)
  return (rate.pace or rate).burst
end

-- Returns how many jobs the pause and the rate allow now, and when they allow the next one.
local function allowance(group, rate)
  if TIMERS_SIZE == 0 then return rate and burst_of(rate) or math.huge, 0 end
  local starts, opens_at = math.huge, timer('pause', group)
  if opens_at > now then starts = 0 end
  if not rate then return starts, opens_at end
  local full_at, interval = timer('rate', group), interval_of(rate)
  if full_at > now + rate.burst * interval + 1 then
    -- A slower rate left this state.
    full_at = now + rate.burst * interval
    redis.call('ZADD', TIMERS, string.format('%.17g', full_at), 'rate:' .. group)
  end
  local used = math.max(0, math.ceil((full_at - now - 0.001) / interval))
  return math.min(starts, burst_of(rate) - used), math.max(opens_at, full_at - (burst_of(rate) - 1) * interval)
end

-- Returns when the rate allows the next job.
local function record_starts(group, rate, count)
  local full_at, interval = timer('rate', group), interval_of(rate)
  local grace = full_at > 0 and rate.pace and rate.pace.graceMs or 0
  full_at = math.max(full_at, now - grace) + count * interval
  redis.call('ZADD', TIMERS, string.format('%.17g', full_at), 'rate:' .. group)
  return full_at - (burst_of(rate) - 1) * interval
end

-- The grace of a pace needs the timer that has just passed, so that stays for a second.
local function remove_passed_timers(queue_rate, group_rate)
  local kept_ms = (queue_rate and queue_rate.pace or group_rate and group_rate.pace) and 1000 or 0
  local passed = TIMERS_SIZE > 0 and redis.call('ZCOUNT', TIMERS, '-inf', ms(now - kept_ms)) or 0
  if passed > 0 then redis.call('ZREMRANGEBYRANK', TIMERS, 0, math.min(passed, 1000) - 1) end
end
