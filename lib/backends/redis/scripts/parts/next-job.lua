-- The shortcut of reserve.lua for a worker that acknowledges one plain job and takes the next. Such a worker waits for the
-- script once for each job. The shortcut has the same effects as the whole script, with fewer commands and no functions.
-- It applies if the next job is new and has default options, and nothing is due, prioritized, paused or limited. Its reads
-- check the type of every key that it writes to.
if ARGV[1] == '1' and #ARGV == 5 and not string.find(ARGV[5], '\f', 1, true) then
  local call = redis.call
  local member = call('LRANGE', PENDING, '-1', '-1')[1]
  local rest = member and string.match(member, '^q1|1|0()|0|0|0||0|0||[^|]*|[^|]*|||')
  local others = rest and call('EXISTS', PRIORITIZED, PAUSED, LIMITS, DELAYED)
  if others == 0 or others == 1 then
    local clock = call('TIME')
    local fraction = string.sub('00000' .. clock[2], -6)
    local after_now = '(' .. clock[1] .. string.sub(fraction, 1, 3) .. '.' .. string.sub(fraction, 4)
    local now = clock[1] * 1000 + clock[2] / 1000
    local has_none_due = others == 0 or (tonumber(call('ZRANGE', DELAYED, '0', '0', 'WITHSCORES')[2]) or 0) > now
    if has_none_due and call('ZCOUNT', LEASED, after_now, '+inf') == call('HLEN', RUNNING) then
      -- See parts/when-full.lua.
      call('ZREM', PRIORITIZED, '')
      local delivery = ARGV[3] .. '.' .. clock[1] .. fraction
      if call('ZADD', LEASED, 'NX', string.format('%.0f', math.ceil(now + ARGV[2])), delivery) == 1 then
        member = 'q1|1|1' .. string.sub(member, rest)
        call('HSET', RUNNING, delivery, member)
        call('LTRIM', PENDING, '0', '-2')
        local outcome = call('HDEL', RUNNING, ARGV[5])
        call('ZREM', LEASED, ARGV[5])
        return { '-1', delivery, member, '', outcome }
      end
    end
  end
end
