-- The shortcut of reserve.lua. It has the same effects as the whole script, with fewer commands and functions. It applies if
-- the next jobs are new, have default options and wait in one key, and nothing is due, paused or limited. Its reads check
-- the type of every key that it writes to.
-- The named fields of ARGV come from state/ack.lua or keep-outcomes.lua, whose jobs are likely to wait in `prioritized`.
local function take_shortcut()
  local call, limit, is_sorted = redis.call, tonumber(ARGV[1]), ARGV.clock ~= nil
  if limit == 0 or #ARGV > 4 and string.find(table.concat(ARGV, '', 5), '\f', 1, true) then return end
  local others = call('EXISTS', is_sorted and PENDING or PRIORITIZED, PAUSED, LIMITS, DELAYED)
  local due_at = others == 1 and first_score(DELAYED) or math.huge
  if others > 0 and due_at == math.huge then return end
  local clock = ARGV.clock or call('TIME')
  local micros = tonumber(clock[2])
  local now = clock[1] * 1000 + micros / 1000
  if due_at <= now or micros + limit >= 1000000 then return end

  local last = string.format('%d', is_sorted and limit - 1 or -limit - 1)
  local members = is_sorted and call('ZRANGE', PRIORITIZED, '0', last) or call('LRANGE', PENDING, '-' .. ARGV[1], '-1')
  local count = #members
  local needs_wait = count < limit or must_announce(true)
  -- Only a wait needs the end of the first lease. Otherwise, counting the leases that have not expired saves a command.
  local leases = call('ZCOUNT', LEASED, needs_wait and '-inf' or string.format('(%s%06de-3', clock[1], micros), '+inf')
  if needs_wait and leases > 0 then due_at = math.min(due_at, first_score(LEASED)) end
  if due_at <= now or leases ~= call('HLEN', RUNNING) then return end

  local answer = { '-1', nil, nil, nil, nil }
  if count > 0 then
    local lease_end, token = string.format('%.0f', math.ceil(now + ARGV[2])), ARGV[3] .. '.' .. clock[1]
    local ends, deliveries, locators = { '', '' }, { '', '' }, {}
    for i = 1, count do
      local member = members[is_sorted and i or count + 1 - i]
      local head, id = string.match(member, '^(q1|[12]|)0|0|0|0||0|0||(%x+)|[^|]*|||')
      if not head then return end
      local delivery = string.format('%s%06d', token, micros + i)
      if head ~= 'q1|1|' and (string.sub(member, -9) == '"track"]}' or string.find(member, '"track"', 1, true)) then
        delivery = '\f' .. id .. '\f' .. delivery
        locators[#locators + 1], locators[#locators + 2] = id, 'leased ' .. (ARGV.claim or '0') .. ' ' .. delivery
      end
      member = head .. '1' .. string.sub(member, 7)
      ends[2 * i - 1], ends[2 * i], deliveries[2 * i - 1], deliveries[2 * i] = lease_end, delivery, delivery, member
      answer[3 * i - 1], answer[3 * i], answer[3 * i + 1] = delivery, member, ''
    end
    -- See parts/when-full.lua.
    if not ARGV.has_written then call('ZREM', PRIORITIZED, '') end
    if call('ZADD', LEASED, 'NX', unpack(ends)) < count then return end
    call('HSET', RUNNING, unpack(deliveries))
    if #locators > 0 then redis.pcall('HSET', LOCATORS, unpack(locators)) end
    if is_sorted then call('ZREMRANGEBYRANK', PRIORITIZED, '0', last) else call('LTRIM', PENDING, '0', last) end
    due_at = math.min(due_at, now + ARGV[2])
  elseif not ARGV.has_written then
    -- A replica rejects this, which is how an idle worker notices a failover.
    call('ZREM', PRIORITIZED, '')
  end
  if needs_wait then
    local has_more = count == limit and call('EXISTS', PENDING, PRIORITIZED) > 0
    answer[1] = announce(count == limit, wait_of(has_more and 0 or due_at - now))
  end
  return acknowledge(5, answer)
end
