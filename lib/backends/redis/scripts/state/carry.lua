-- Runs write.lua, then a script of a queue, and then claims the tracked jobs that this has reserved. carrier.ts puts the
-- two scripts in front of this one, as the functions `write` and `run` of their keys and arguments.
-- KEYS: records
-- The keys are those of `write`, then `records` of each shard if there is a claim, and then those of `run`.
-- ARGV: the number of keys and of arguments of `write`, a claim (or empty), and then the arguments of both. A claim is its
-- length in ms, a space, the new version of the records, a space, and the JSON fields to add to them.
-- Result: the result of `write`, which is empty after an error. If every write was applied, the result of `run`, the time
-- of the claims and the joined fields of the claimed records follow.
-- @include ../../parts/packed
local function slice(values, first, last)
  if last - first < 4000 then return { unpack(values, first, last) } end
  local part = {}
  for i = first, last do part[i - first + 1] = values[i] end
  return part
end

local key_count, last, claim = tonumber(ARGV[1]), 3 + ARGV[2], ARGV[3]
local is_written, written = true, {}
if key_count > 0 then is_written, written = pcall(write, slice(KEYS, 1, key_count), slice(ARGV, 4, last)) end
if not is_written then return { {} } end
for i = 2, #written do
  if #written[i] > 0 then return { written } end
end
local result = run(slice(KEYS, key_count + (claim == '' and 1 or 5), #KEYS), slice(ARGV, last + 1, #ARGV))
if claim == '' then return { written, result } end

local find, match, sub = string.find, string.match, string.sub
-- The first delivery of a job with the default lease. Its token has its id unless it has a key, a limit or a large body.
local FIRST = 'q1|2|1|0|0|0||'
local fields = {}
for _, jobs in ipairs(type(result[4]) == 'table' and result[4] or { result }) do
  for i = 2, #jobs - 2, 3 do
    local id, member = match(jobs[i], '^\f(%x+)\f'), jobs[i + 1]
    if id and sub(member, 1, #FIRST) == FIRST
      and (find(member, '"requires":["track"]}', -21, true) or find(member, '"requires":["track","backoff"]}', -31, true)) then
      fields[#fields + 1] = 'job\t' .. id
    end
  end
end
if #fields == 0 then return { written, result } end

local now = written[1]
if not now then
  local clock = redis.call('TIME')
  now = clock[1] * 1000 + math.floor(clock[2] / 1000)
end
local length, version, added = match(claim, '^(%S+) (%S+) (.*)$')
local running = string.format('\n%.0f\n\n%s\n{"state":"running"', now, version)
-- The record keeps its expiry, so no index changes. It must outlast the claim by a day.
local earliest, claimed = now + length + 86400000, {}
-- Asking each shard is faster than hashing the names in Lua. An error must not lose the jobs, which are leased.
for shard = 1, 4 do
  local key, others, puts = KEYS[key_count + shard], {}, {}
  local records = redis.pcall('HMGET', key, unpack(fields))
  for i, field in ipairs(fields) do
    local record = records[i]
    local expires, rest = match(record or '', '^\n(%d+)\n%d+\n\nnew\n{"state":"waiting"()')
    local attempts = expires and tonumber(expires) > earliest and find(record, ',"attempts":0,', rest, true)
    if attempts then
      puts[#puts + 1] = field
      puts[#puts + 1] = '\n' .. expires .. running .. sub(record, rest, attempts) .. '"attempts":1,' .. added .. sub(record, attempts + 13)
    elseif not record then
      others[#others + 1] = field
    end
  end
  if #puts > 0 and type(redis.pcall('HSET', key, unpack(puts))) == 'number' then
    for i = 1, #puts, 2 do claimed[#claimed + 1] = puts[i] end
  end
  fields = others
  if #fields == 0 then break end
end
return { written, result, now, table.concat(claimed) }
