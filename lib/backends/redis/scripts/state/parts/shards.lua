-- A script works on one shard or on several. KEYS has the four keys of each shard. ARGV has, for each shard, the number
-- of its arguments and then the arguments. The comment of a script describes the arguments and the result of one shard.
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

-- Lua has no rollback, so a script that writes calls this first. It fails if a key has the wrong type.
local function check_types()
  for i = 1, #KEYS do redis.call(i % 4 == 1 and 'HLEN' or 'ZCARD', KEYS[i]) end
end

-- Calls `run` with the positions of each shard's first and last argument. Returns the time, followed by the results.
local function each_shard(run)
  local results, last = { now }, 0
  for i = 1, #KEYS, 4 do
    RECORDS, DUE, LISTED, EXPIRY = unpack(KEYS, i, i + 3)
    local first = last + 2
    last = first + ARGV[first - 1] - 1
    results[#results + 1] = run(first, last)
  end
  return results
end

-- unpack() takes only a few thousand values.
local function call_with(command, key, values)
  for i = 1, #values, 1000 do redis.call(command, key, unpack(values, i, math.min(i + 999, #values))) end
end

local function records_of(fields)
  local records = {}
  for i = 1, #fields, 1000 do
    local found = redis.call('HMGET', RECORDS, unpack(fields, i, math.min(i + 999, #fields)))
    for j = 1, #found do records[i + j - 1] = found[j] end
  end
  return records
end
