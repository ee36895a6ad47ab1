-- What commit.lua and ack.lua share. Lua has no rollback, so a commit checks its conditions and the types of its keys
-- before its first write.
local result = { math.floor(now), nil, nil }
local shards, old_entries = {}, {}

-- This is nil until the first index is opened. Then it is false, or the error of a full server.
local when_full

-- Adds the key of an index to `shard`, after a check of its type.
local function open_index(shard, name)
  if shard[name] then return end
  local key = index_key(shard.records, name)
  if when_full == nil then when_full = probe_memory(key) else call('ZCARD', key) end
  shard[name] = key
end

-- Returns the keys of a shard by name. Its number counts from 1.
local function open_shard(number)
  local shard = shards[number]
  if shard then return shard end
  shard = { records = KEYS[number + 0], expiry = false, due = false, listed = false }
  open_index(shard, 'expiry')
  shards[number] = shard
  return shard
end

-- Returns whether the writes from ARGV[first] to ARGV[last] can be applied. Each has the number of its shard, and the 5
-- arguments of parts/put.lua. Its times are '=' if it only checks the version.
local function check_writes(first, last)
  for i = first, last, 6 do
    local shard = open_shard(ARGV[i])
    local is_expected, due, place = expects(i + 1, call('HGET', shard.records, ARGV[i + 1]))
    if not is_expected then return false end
    if due ~= '' or match(ARGV[i + 3], '^[@+]') then open_index(shard, 'due') end
    if place ~= '' or ARGV[i + 4] ~= '' then open_index(shard, 'listed') end
    if due ~= '' or place ~= '' then old_entries[i], old_entries[i + 1] = due, place end
  end
  -- A commit without records must also find out whether the server is full.
  if when_full == nil then open_shard('1') end
  return true
end

local function apply_writes(first, last)
  for i = first, last, 6 do
    if ARGV[i + 3] ~= '=' then put(i + 1, shards[ARGV[i]], old_entries[i] or '', old_entries[i + 1] or '') end
  end
end

-- Adds an outcome to `result` for each commit from ARGV[at] to ARGV[last], and publishes the names of those that were
-- applied. A commit has those names (or nothing), the number of its other arguments, and then the arguments for `commit`.
-- Returns an error if the server rejects the whole request.
local function run_commits(commit, at, last)
  local published = {}
  while at <= last do
    local names, own_last = ARGV[at], at + 1 + ARGV[at + 1]
    local is_done, outcome = pcall(commit, at + 2, own_last)
    if not is_done then
      local reason = outcome.err or outcome
      -- Before the first write, an error such as that of a replica concerns every commit.
      if when_full == nil and not match(reason, 'WRONGTYPE') then return { err = match(reason, '%u%u%u+ .*') or reason } end
      outcome = { err = match(reason, 'WRONGTYPE .*') or 'ERR user_script: ' .. reason }
    elseif names ~= '' and (outcome == 1 or outcome == 2) then
      published[#published + 1] = names
    end
    result[#result + 1], at = outcome, own_last + 1
  end
  -- Notifications are optional, so a forbidden PUBLISH is not an error.
  if #published > 0 then
    redis.pcall('PUBLISH', sub(RECORDS, 1, -#'state:{0}:records' - 1) .. 'results', table.concat(published, '\n'))
  end
end
