-- Tells the other idle workers what a reserve has left (see waits.ts). ARGV[4] is empty, or the worker's state, the channel
-- and the beginning of the message, separated by spaces. The state is 'woke' if the others are about to poll too. Otherwise
-- it is 'idle' or 'full', and only a change between the two is announced.
local function must_announce(is_full)
  local state = string.sub(ARGV[4], 1, 4)
  return state == 'woke' or state == (is_full and 'idle' or 'full')
end

-- Returns `waits`, which has the wait of each queue that the reserve has reached, separated by tabs.
local function announce(is_full, waits)
  if must_announce(is_full) then
    local channel, head = string.match(ARGV[4], '^%S+ (%S+) (.*)')
    redis.pcall('PUBLISH', channel, head .. (is_full and '\nfull\n' or '\nidle\n') .. waits)
  end
  return waits
end

-- A wait is the whole ms until a job may be able to start, or -1 for never.
local function wait_of(length)
  return length == math.huge and '-1' or string.format('%d', math.min(math.max(0, math.ceil(length)), 2 ^ 31 - 1))
end

local function first_score(key)
  return tonumber(redis.call('ZRANGE', key, '0', '0', 'WITHSCORES')[2]) or math.huge
end
