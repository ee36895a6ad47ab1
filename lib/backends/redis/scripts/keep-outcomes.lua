-- Acknowledges deliveries of lazy jobs, and appends their outcomes. A reserve may follow, whose script outcomes.ts puts in front
-- of this one as the function `following`. The claim is stored with the leases of that reserve (see parts/locate.lua).
-- KEYS: locators, outcomes, outcome-times, running, leased
-- There are five such keys for each queue with acks. They come after the keys of the reserve.
-- ARGV: those of the reserve. Then for each queue the number of its acks, and for each of those the token, the id, the time of
-- its end, the ms for which it is kept, and the value. Then the claim (or empty), the channel of the results, the number of
-- queues, and the number of the reserve's arguments.
-- Result: a string with 1 for each ack, or 0 if it is stale. Then the result of the reserve, unless that failed.
-- @include packed
local call, sub = redis.call, string.sub
local last, last_key = #ARGV, #KEYS
local first, first_key = ARGV[last] + 1, last_key + 1 - 5 * ARGV[last - 1]
local clock, applied = call('TIME'), ''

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
local function keep(key, from, to)
  local ids = {}
  for i = from, to, 5 do ids[#ids + 1] = ARGV[i + 1] end
  local locators, kept = call('HMGET', KEYS[key], unpack(ids)), ''
  local times, values, tokens, n, is_simple, kept_ms, expiry = { '', '' }, { '', '' }, {}, 0, true
  for at = 1, #ids do
    local i, locator = from + 5 * at - 5, locators[at]
    local token = ARGV[i]
    if locator and sub(locator, -#token) == token and string.find(locator, '^%S+ %[') then
      if ARGV[i + 3] ~= kept_ms then
        kept_ms = ARGV[i + 3]
        expiry = string.format('%.0f ', clock[1] * 1000 + math.floor(clock[2] / 1000) + kept_ms)
      end
      n, kept, is_simple = n + 1, kept .. '1', is_simple and string.byte(token) == 12
      ids[n], tokens[n] = ARGV[i + 1], token
      times[2 * n - 1], times[2 * n], values[2 * n - 1], values[2 * n] = ARGV[i + 2], ids[n], ids[n], expiry .. ARGV[i + 4]
    else
      kept = kept .. '0'
    end
  end
  if n == 0 then return kept end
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
    end_any(sub(KEYS[key], 1, -#'locators' - 1), tokens)
  end
  -- Notifications are optional, so a forbidden PUBLISH is not an error.
  redis.pcall('PUBLISH', ARGV[last - 2], table.concat(ids, '\n', 1, n))
  return kept
end

-- After an error the worker records the outcomes in separate requests, which report it.
local at = first
for key = first_key, last_key, 5 do
  local count = ARGV[at] + 0
  local is_done, kept = pcall(keep, key, at + 1, at + 5 * count)
  applied, at = applied .. (is_done and kept or string.rep('0', count)), at + 1 + 5 * count
end
if first == 1 then return { applied } end

ARGV.clock, ARGV.claim = clock, ARGV[last - 3] ~= '' and ARGV[last - 3] or nil
for i = last, first, -1 do ARGV[i] = nil end
for i = last_key, first_key, -1 do KEYS[i] = nil end
local is_reserved, reserved = pcall(following, KEYS, ARGV)
return { applied, is_reserved and reserved or nil }
