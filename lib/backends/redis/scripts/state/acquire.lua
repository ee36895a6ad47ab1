-- Applies one request for permits and starts to a record. lib/contract/permits.ts explains the rules and the value.
-- KEYS: records, due, listed, expiry
-- ARGV: field, new version, the request as JSON, its limits as JSON, how long an unused record is kept, and how long a
-- waiting job counts against the rate.
-- Result: starts, permits, the limit that grants no more permits or an empty string, the wait for the next start, and now.
-- @include shards, record
check_types()
-- This changes nothing, but lets the script write on a full server (see ../parts/when-full.lua).
redis.call('ZREM', EXPIRY, '')

local function permits_in(record)
  local _, expires, _, version = parse(record)
  if version and not has_expired(expires) then
    local is_json, value = pcall(cjson.decode, string.match(record, '[^\n]*$'))
    if is_json and type(value) == 'table' and type(value.holders) == 'table' then return value end
  end
  return { limits = 'null', fullAt = 0, pausedUntil = 0, holders = {} }
end

-- cjson would round the times.
local function holder_text(id, ...)
  return string.format('[%s,%.0f,%.0f,%.0f,%.0f,%.0f]', cjson.encode(id), ...)
end

return each_shard(function(first)
  local field, version, request_text, limits_text, unused_ms, waiting_ms = unpack(ARGV, first, first + 5)
  local request, stored = cjson.decode(request_text), permits_in(records_of({ field })[1])
  local has_limits = limits_text ~= 'null'
  local limits = has_limits and request.limits or {}
  local rate = limits.rate
  local pace = rate and (rate.pace or { intervalMs = rate.perSeconds * 1000 / rate.max, burst = rate.burst, graceMs = 0 })
  local interval = rate and pace.intervalMs

  local holders, running, waiting, queued = {}, request.running, request.waiting, request.waiting
  for _, holder in ipairs(stored.holders) do
    local id, serial, own_running, own_waiting, seen_at, expires_at = unpack(holder)
    if expires_at > now and id == request.holder and serial > request.serial then return { 0, 0, '', 0, 0 } end
    if expires_at > now and id ~= request.holder then
      holders[#holders + 1] = holder_text(unpack(holder))
      running, waiting = running + own_running, waiting + own_waiting
      if seen_at > now - waiting_ms then queued = queued + own_waiting end
    end
  end
  local paused_until = request.pauseMs > 0 and math.max(stored.pausedUntil, now + request.pauseMs) or stored.pausedUntil
  local by_pause = paused_until > now and 0 or math.huge
  local full_at = rate and math.min(stored.fullAt, now + rate.burst * interval) or stored.fullAt
  local refund = rate and request.refund
  if refund then full_at = full_at - math.max(0, refund.count * interval - math.max(0, now - refund.since)) end

  local free = (limits.concurrency or math.huge) - running
  local tokens = rate and pace.burst - math.max(0, math.ceil((full_at - now - 0.001) / interval)) or math.huge
  local starts = math.max(0, math.min(request.starts, by_pause, free, tokens))
  if rate and starts > 0 then full_at = math.max(full_at, full_at > 0 and now - pace.graceMs or now) + starts * interval end

  local by_concurrency = free - waiting
  local slack = now + request.aheadMs + 0.001 - math.max(full_at, now)
  local by_rate = rate and pace.burst + math.floor(slack / interval) - (queued - starts) or math.huge
  local most = math.min(by_pause, by_concurrency, by_rate)
  local permits = math.max(0, math.min(request.permits, most))

  if request.running + request.waiting + permits > 0 then
    local own_running, own_waiting = request.running + starts, request.waiting - starts + permits
    holders[#holders + 1] = holder_text(request.holder, request.serial, own_running, own_waiting, now, now + request.leaseMs)
  end
  local paused_at = paused_until > now and (stored.pausedUntil <= now and now or stored.pausedAt)
  local value = string.format(
    '{"limits":%s,"fullAt":%.17g,"pausedUntil":%.0f,%s"holders":[%s]}',
    cjson.encode(has_limits and limits_text or stored.limits), full_at, paused_until,
    paused_at and string.format('"pausedAt":%.0f,', paused_at) or '', table.concat(holders, ',')
  )
  local expires = time_text(math.max(now, full_at, paused_until) + request.leaseMs + unused_ms)
  redis.call('ZADD', EXPIRY, expires, field)
  redis.call('HSET', RECORDS, field, string.format('\n%s\n%.0f\n\n%s\n', expires, now, version) .. value)

  local reason = by_pause == 0 and 'paused' or by_concurrency <= math.max(by_rate, 0) and 'concurrency' or 'rate'
  local next_start = rate and full_at - (pace.burst - 1) * interval or 0
  local wait = math.ceil(math.max(now, paused_until, next_start) - now)
  return { starts, permits, most > permits and '' or reason, wait, now }
end)
