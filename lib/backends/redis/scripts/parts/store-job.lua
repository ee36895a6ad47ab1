-- Reads '<delay> <NewJob.runAt> <the producer's time>', and returns the delay and the score. Each job of a millisecond is a
-- microsecond after the last one. `spilled` counts the full milliseconds after each time, and `used` the microseconds of each.
local spilled, used = {}, {}
local function due_at(text)
  local delay, run_at, sent_at = string.match(text, '(%S+) (%S+) (%S+)')
  if math.abs(now - sent_at) >= 2000 then return tonumber(delay) end
  for full = spilled[run_at] or 0, 10000 do
    spilled[run_at] = full
    local at = math.ceil(run_at) + full
    if not used[at] then
      local last = redis.call('ZREVRANGEBYSCORE', DELAYED, '(' .. ms(at + 1), ms(at), 'WITHSCORES', 'LIMIT', 0, 1)[2]
      used[at] = last and math.floor((last - at) * 1000 + 1.5) or 0
    end
    local micros = used[at]
    if micros < 1000 then
      used[at] = micros + 1
      return tonumber(delay), ms_and_micros(at, micros)
    end
  end
  return tonumber(delay)
end

-- Stores the new jobs from ARGV[first] to ARGV[last]. Each has 8 arguments: delay in ms (or see due_at), rank, unique key (or
-- empty), id, fields 1 to 10 of the member, ref (or empty), body, group (or empty). `are_keys_free` skips the check of the
-- unique keys. Returns 1 for each job, or 0 if another job holds its key.
local function store_jobs(first, last, are_keys_free)
  -- A command costs more than its values do, so the values for each key are collected. They are written in this order.
  local COMMANDS = {
    'HSET', UNIQUE, 'ZADD', GROUP_READY, 'ZADD', GROUP_DELAYED, 'ZADD', DELAYED, 'ZADD', PRIORITIZED, 'LPUSH', PENDING,
  }
  local values, stored, group_sizes, has_turn, place = {}, {}, {}, {}, nil

  local function add(key, value, second)
    local list = values[key] or { size = 0 }
    local size = list.size
    values[key], list[size + 1], list[size + 2], list.size = list, value, second, size + (second and 2 or 1)
  end

  local function flush()
    if place then redis.call('SET', PLACE, string.format('%.0f', place)) end
    if next(group_sizes) then mark_grouped() end
    if values[GROUP_TURNS] then redis.call('ZADD', GROUP_TURNS, 'NX', unpack(values[GROUP_TURNS])) end
    for i = 1, #COMMANDS, 2 do
      local key = COMMANDS[i + 1]
      if values[key] then redis.call(COMMANDS[i], key, unpack(values[key])) end
    end
    if values[LOCATORS] then redis.pcall('HSET', LOCATORS, unpack(values[LOCATORS])) end
    values, place = {}, nil
  end

  -- Returns the key for a job, its name, the score, and the value without the body.
  local function position_of(head, ref, rank, group, since, is_delayed)
    if rank ~= 0 or group ~= '' then place = place and place + 1 or redis.call('INCR', PLACE) end
    if group == '' then
      head = member_head(head, since, rank ~= 0 and place or '', ref)
      if is_delayed then return DELAYED, 'delayed', since, head end
      return PRIORITIZED, 'prioritized', rank == 0 and since or place_score(rank, place), head
    end
    group_sizes[group] = (group_sizes[group] or 0) + 1
    head = entry_of(group, rank_digits(rank), place_digits(place), member_head(head, since, '', ref))
    if is_delayed then return GROUP_DELAYED, 'group-delayed', since, head end
    if not has_turn[group] then add(GROUP_TURNS, string.format('%.0f', next_turn()), group) end
    has_turn[group] = true
    return GROUP_READY, 'group-ready', '0', head
  end

  local function store(time, rank, unique, id, head, ref, body, group)
    if unique ~= '' and are_keys_free then
      add(UNIQUE, unique, id)
    elseif unique ~= '' and redis.call('HSETNX', UNIQUE, unique, id) == 0 then
      return 0
    end
    if ref ~= '' then
      redis.call('HSET', BODIES, ref, body)
      body = ''
    end
    local delay, since = time == '0' and 0 or tonumber(time)
    if not delay then delay, since = due_at(time) end
    rank = rank == '0' and 0 or tonumber(rank)
    local key, name, score, start = position_of(head, ref, rank, group, since or due_after(delay), delay > 0)
    local is_located = unique ~= '' or is_tracked(string.match(head, '^[^|]*'), ref, body)
    if key == PRIORITIZED and rank == 0 and not is_located then add(PENDING, start .. body) else add(key, score, start .. body) end
    if is_located then add(LOCATORS, id, locator_of(name, score, start)) end
    return 1
  end

  for n = 1, (last - first + 1) / 8 do
    stored[n] = store(unpack(ARGV, first + 8 * n - 8, first + 8 * n - 1))
    -- The first job goes alone, so that a missing permission stops the script before it has taken many unique keys.
    if n % 250 == 1 then flush() end
  end
  flush()
  for group, size in pairs(group_sizes) do redis.call('ZADD', GROUP_SIZES, 'INCR', size, group) end
  return stored
end
