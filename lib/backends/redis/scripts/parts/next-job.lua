-- The shortcut of reserve.lua for a worker that takes the next jobs of a backlog. It has the same effects
-- as the whole script, with fewer commands and no functions. It applies if those jobs are new, have default options and wait
-- in one key, and nothing is due, paused or limited. Its reads check the type of every key that it writes to.
-- The named fields of ARGV come from state/commit.lua, whose jobs are likely to wait in `prioritized`.
if (#ARGV > 4 or ARGV.has_written or ARGV[4] == 'backlog') and ARGV[1] ~= '0' and not string.find(table.concat(ARGV, '', 5), '\f', 1, true) then
  local call, limit, is_sorted = redis.call, tonumber(ARGV[1]), ARGV.clock ~= nil
  local others = call('EXISTS', is_sorted and PENDING or PRIORITIZED, PAUSED, LIMITS, DELAYED)
  local clock = ARGV.clock or call('TIME')
  local micros, last = tonumber(clock[2]), string.format('%d', limit - 1)
  local now, after_now = clock[1] * 1000 + micros / 1000, string.format('(%s%06de-3', clock[1], micros)
  local has_none_due = others == 0 or others == 1 and (tonumber(call('ZRANGE', DELAYED, '0', '0', 'WITHSCORES')[2]) or 0) > now
  if has_none_due and micros + limit < 1000000 and call('ZCOUNT', LEASED, after_now, '+inf') == call('HLEN', RUNNING) then
    local members = is_sorted and call('ZRANGE', PRIORITIZED, '0', last) or call('LRANGE', PENDING, '-' .. ARGV[1], '-1')
    local lease_end, token = string.format('%.0f', math.ceil(now + ARGV[2])), ARGV[3] .. '.' .. clock[1]
    local answer, leases, deliveries, locators = { '-1', '', '', '' }, { '', '' }, { '', '' }, {}
    for i = 1, limit do
      local member = members[is_sorted and i or limit + 1 - i] or ''
      local head, id = string.match(member, '^(q1|[12]|)0|0|0|0||0|0||(%x+)|[^|]*|||')
      if not head then answer = nil break end
      local delivery = string.format('%s%06d', token, micros + i)
      if head ~= 'q1|1|' and string.find(member, '"track"', 1, true) then
        delivery = '\f' .. id .. '\f' .. delivery
        locators[#locators + 1], locators[#locators + 2] = id, 'leased 0 ' .. delivery
      end
      member = string.gsub(member, '^(.....)0', '%11')
      leases[2 * i - 1], leases[2 * i], deliveries[2 * i - 1], deliveries[2 * i] = lease_end, delivery, delivery, member
      answer[3 * i - 1], answer[3 * i], answer[3 * i + 1] = delivery, member, ''
    end
    -- See parts/when-full.lua.
    if answer and (ARGV.has_written or call('ZREM', PRIORITIZED, '')) and call('ZADD', LEASED, 'NX', unpack(leases)) == limit then
      call('HSET', RUNNING, unpack(deliveries))
      if #locators > 0 then redis.pcall('HSET', LOCATORS, unpack(locators)) end
      if is_sorted then call('ZREMRANGEBYRANK', PRIORITIZED, '0', last) else call('LTRIM', PENDING, '0', -limit - 1) end
      for i = 5, #ARGV do answer[#answer + 1] = call('HDEL', RUNNING, ARGV[i]) end
      if #ARGV > 4 then call('ZREM', LEASED, unpack(ARGV, 5)) end
      return answer
    end
  end
end
