-- Acknowledges deliveries of lazy jobs, and appends their outcomes. A reserve may follow, whose script outcome-acks.ts puts in front
-- of this one as the function `following`. The claim is stored with the leases of that reserve (see parts/locate.lua).
-- KEYS: locators, outcomes, outcome-times, running, leased
-- There are five such keys for each queue with acks. They come after the keys of the reserve.
-- ARGV: those of the reserve. Then for each queue the number of its acks, and for each of those the token, the id, the time of
-- its end, the ms for which it is kept, and the value. Then the claim (or empty), the channel of the results, the number of
-- queues, and the number of the reserve's arguments.
-- Result: the positions of the stale acks, counted from 1 and through all queues. Then the result of the reserve, unless that failed.
-- @include packed
local call, find, byte = redis.call, string.find, string.byte
local last, last_key = #ARGV, #KEYS
local first, first_key = ARGV[last] + 1, last_key + 1 - 5 * ARGV[last - 1]
local clock, stale = call('TIME'), {}

-- The token shows whether the job has a group, or must be read for another reason (see parts/lease.lua).
local function end_any(base, tokens)
  -- @include now, ../state/parts/any-job
  for _, token in ipairs(tokens) do
    local member = running_member(token)
    if member then ack_job(token, member) end
  end
  tidy()
end

-- The locator of a delivery ends with its token, and has a claim until the job is marked.
local function keep(key, at, before)
  local ids = {}
  for i = 1, ARGV[at] do ids[i] = ARGV[at + 5 * i - 3] end
  local locators = call('HMGET', KEYS[key], unpack(ids))
  local times, values, tokens, n, is_simple, kept_ms, expiry = { '', '' }, { '', '' }, {}, 0, true
  for i = 1, #ids do
    at = at + 5
    local token, locator, id = ARGV[at - 4], locators[i], ids[i]
    if locator and find(locator, token, -#token, true) and find(locator, 'leased [', 1, true) then
      if ARGV[at - 1] ~= kept_ms then
        kept_ms = ARGV[at - 1]
        expiry = string.format('%.0f ', clock[1] * 1000 + math.floor(clock[2] / 1000) + kept_ms)
      end
      n, is_simple = n + 1, is_simple and byte(token) == 12
      ids[n], tokens[n] = id, token
      times[2 * n - 1], times[2 * n], values[2 * n - 1], values[2 * n] = ARGV[at - 2], id, id, expiry .. ARGV[at]
    else
      stale[#stale + 1] = before + i
    end
  end
  if n == 0 then return end
  -- This removal comes first, so that the rest works on a full server (see parts/when-full.lua).
  call('HDEL', KEYS[key], unpack(ids, 1, n))
  ARGV.has_written = true
  -- The outcomes come before the acks. If the script stops midway, no ack may lack its outcome.
  call('ZADD', KEYS[key + 2], unpack(times))
  call('HSET', KEYS[key + 1], unpack(values))
  if is_simple then
    call('HDEL', KEYS[key + 3], unpack(tokens))
    call('ZREM', KEYS[key + 4], unpack(tokens))
  else
    end_any(string.sub(KEYS[key], 1, -#'locators' - 1), tokens)
  end
  -- Notifications are optional, so a forbidden PUBLISH is not an error.
  redis.pcall('PUBLISH', ARGV[last - 2], table.concat(ids, '\n', 1, n))
end

-- After an error the worker records the outcomes in separate requests, which report it.
local at, before = first, 0
for key = first_key, last_key, 5 do
  local count = ARGV[at] + 0
  if not pcall(keep, key, at, before) then
    for i = 1, count do stale[#stale + 1] = before + i end
  end
  at, before = at + 1 + 5 * count, before + count
end
if first == 1 then return { stale } end

ARGV.clock, ARGV.claim = clock, ARGV[last - 3] ~= '' and ARGV[last - 3] or nil
for i = last, first, -1 do ARGV[i] = nil end
for i = last_key, first_key, -1 do KEYS[i] = nil end
local is_reserved, reserved = pcall(following, KEYS, ARGV)
return { stale, is_reserved and reserved or nil }
