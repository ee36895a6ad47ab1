-- Checks and creates the many records of a large push with few commands. It covers the records of commit.lua from
-- ARGV[first] on, for as long as they must be absent and have nothing but an expiry. Returns where the other records begin,
-- and a function that creates these if any is more than a check. It covers none if one exists, even an expired one.
local function check_new_records(first, last)
  local parts, open, expiries, rest = {}, {}, { ['='] = '' }, first
  while rest <= last and ARGV[rest + 2] == '' and ARGV[rest + 4] == '' do
    local shard, times = ARGV[rest], ARGV[rest + 3]
    expiries[times] = expiries[times] or match(times, '^ .') and time_of(sub(times, 2))
    if not expiries[times] then break end
    local part = open[shard]
    if not part or part.size == VALUES_PER_COMMAND then
      part = { records = KEYS[shard + 0], fields = {}, size = 0 }
      part.expiry = index_of(part, 'expiry')
      parts[#parts + 1], open[shard] = part, part
    end
    local size = part.size + 1
    part.size, part[size], part.fields[size], rest = size, rest, ARGV[rest + 1], rest + 6
  end
  for _, part in ipairs(parts) do
    local found = call('HMGET', part.records, unpack(part.fields))
    for n = 1, part.size do
      if found[n] then return first end
    end
  end

  local function create()
    local scores, texts, middle = {}, {}, '\n' .. written_at .. '\n\n'
    for _, part in ipairs(parts) do
      local size = 0
      for n = 1, part.size do
        local field, expires = part.fields[n], expiries[ARGV[part[n] + 3]]
        if expires ~= '' then
          scores[size + 1], scores[size + 2] = expires, field
          texts[size + 1], texts[size + 2] = field, '\n' .. expires .. middle .. ARGV[part[n] + 5]
          size = size + 2
        end
      end
      if size > 0 then
        call('ZADD', part.expiry, unpack(scores, 1, size))
        call('HSET', part.records, unpack(texts, 1, size))
      end
    end
  end
  -- The writes of a commit precede its checks.
  return rest, rest > first and ARGV[first + 3] ~= '=' and create
end
