-- Applies commits in order. Each checks its conditions and the types of its keys before its first write. A reserve may follow,
-- whose script commits.ts puts in front of this one as the function `reserve`. It cannot run on a cluster.
-- KEYS: records
-- There is one such key for each shard. The keys of the reserve follow, or `pending` of the queue. Other keys are derived.
-- ARGV: the number of commits, a notification (a channel, a space and a queue, or empty), the commits, and for a reserve the
-- arguments of parts/claims.lua and then its own. A commit has
--   the part of its queue's keys that precedes 'pending' (or empty, as in the last commit), and the names to publish as results (or empty)
--   an action and its target: 'ack' and a token, 'store' and the id of a job to remove (or empty), or 'push' and nothing
--   the number of its records and of its jobs
--   for each record, its shard from 1 and a write (see parts/put.lua), whose times are '=' if it is only a check
--   for each job, 8 values (see ../parts/store-job.lua). 'push' is for tracked jobs without options: id, fields 1 to 10, body.
-- Result: the time, an outcome for each commit, and the result of the reserve unless that failed. An outcome is 1 if applied
-- (2 if it may have freed a group), 0 for a conflict, the ids of duplicates, -1 if a removal needs a scan, or an error.
-- @include ../../parts/packed, ../../parts/now, record, put
local result, results, shards, old, when_full = { math.floor(now), nil, nil }, {}, {}, {}, nil
local VALUES_PER_COMMAND, MANY_RECORDS = 250, 16
-- The queue of the current commit, and what is left to do for it.
local base, RUNNING, queue, acked

-- Lua creates every function anew in each run, so those for keys, groups and other options wait until a commit needs them.
local function open_queue()
  if queue then return queue end
  -- @include commit-jobs
  return queue
end

local function close_queue()
  local PRIORITIZED, LOCATORS = base .. 'prioritized', base .. 'locators'
  if #acked > 0 then
    local PENDING, DELAYED, LIMITS = base .. 'pending', base .. 'delayed', base .. 'limits'
    local ARGV = acked
    -- @include ../../parts/notes, ../../parts/tracked-acks
    call('ZREM', base .. 'leased', unpack(acked))
    end_tracked(1, #acked)
  end
  if queue then queue.tidy() end
end

-- Returns the key of an index after a check of its type. The first check also finds out whether the server is full.
local function index_of(shard, name)
  local key = sub(shard.records, 1, -8) .. name
  if when_full == nil then when_full = probe_memory(key) else call('ZCARD', key) end
  return key
end

local function push(first, last)
  local members, locators, size = { '', '' }, { '', '' }, 0
  for i = first, last, 3 do
    local since = due_after(0)
    members[size + 1], members[size + 2] = since, 'q1|' .. ARGV[i + 1] .. '|' .. since .. '|||' .. ARGV[i + 2]
    locators[size + 1], locators[size + 2] = ARGV[i], 'prioritized ' .. since .. ' q1|' .. ARGV[i + 1] .. '|' .. since .. '|||'
    size = size + 2
    if size == 2 * VALUES_PER_COMMAND or i + 3 > last then
      call('ZADD', base .. 'prioritized', unpack(members, 1, size))
      redis.pcall('HSET', base .. 'locators', unpack(locators, 1, size))
      size = 0
    end
  end
end

local function commit(action, target, first, jobs, last)
  local create_records
  if jobs - first >= 6 * MANY_RECORDS then
    -- @include new-records
    first, create_records = check_new_records(first, jobs - 1)
  end
  local is_new = jobs <= last or create_records
  for i = first, jobs - 1, 6 do
    local shard = shards[ARGV[i]] or { records = KEYS[ARGV[i] + 0], due = false, listed = false, expiry = false }
    local is_expected, due, place = expects(i + 1, call('HGET', shard.records, ARGV[i + 1]))
    if not is_expected then return 0 end
    shard.due = shard.due or (due ~= '' or match(ARGV[i + 3], '^[@+]')) and index_of(shard, 'due')
    shard.listed = shard.listed or (place ~= '' or ARGV[i + 4] ~= '') and index_of(shard, 'listed')
    shard.expiry = shard.expiry or index_of(shard, 'expiry')
    if due ~= '' or place ~= '' then old[i], old[i + 1] = due, place end
    shards[ARGV[i]], is_new = shard, is_new or ARGV[i + 2] == '' and ARGV[i + 5] ~= ''
  end
  if when_full == nil then index_of({ records = RECORDS }, 'expiry') end

  -- If the script stops midway, no record may describe a job that was not stored, and no ack may lack its records.
  local outcome, member = 1, nil
  if action == 'ack' and (sub(target, -1) == 'h' or string.find(target, '\t', 1, true)) then
    member = open_queue().running(target)
    if not member then return 0 end
  elseif action == 'ack' then
    if call('HEXISTS', RUNNING, target) == 0 then return 0 end
  elseif when_full and is_new then
    return when_full
  elseif action == 'store' then
    outcome = open_queue().replace(target, jobs, last)
    if outcome ~= 1 and outcome ~= 2 then return outcome end
  else
    push(jobs, last)
  end
  if create_records then create_records() end
  for i = first, jobs - 1, 6 do
    if ARGV[i + 3] ~= '=' then put(i + 1, shards[ARGV[i]], old[i] or '', old[i + 1] or '') end
  end
  if member then
    queue.ack(target, member)
  elseif action == 'ack' then
    call('HDEL', RUNNING, target)
    acked[#acked + 1] = target
  end
  return outcome
end

local at, count = 3, tonumber(ARGV[1])
for n = 1, count do
  if ARGV[at] ~= '' then base, RUNNING, queue, acked = ARGV[at], ARGV[at] .. 'running', nil, {} end
  local names, action, jobs = ARGV[at + 1], ARGV[at + 2], at + 6 + 6 * ARGV[at + 4]
  local last = jobs - 1 + ARGV[at + 5] * (action == 'push' and 3 or 8)
  local is_done, outcome = pcall(commit, action, ARGV[at + 3], at + 6, jobs, last)
  if not is_done then
    local reason = outcome.err or outcome
    -- Before the first write, an error such as that of a replica concerns the whole request.
    if when_full == nil and not match(reason, 'WRONGTYPE') then return { err = match(reason, '%u%u%u+ .*') or reason } end
    outcome = { err = match(reason, 'WRONGTYPE .*') or 'ERR user_script: ' .. reason }
  elseif names ~= '' and (outcome == 1 or outcome == 2) then
    results[#results + 1] = names
  end
  result[n + 1], at = outcome, last + 1
  -- Leftover tokens and locators are harmless.
  if n == count or ARGV[at] ~= '' then pcall(close_queue) end
end
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if ARGV[2] ~= '' then redis.pcall('PUBLISH', match(ARGV[2], '(%S+) (.*)')) end
if #results > 0 then redis.pcall('PUBLISH', sub(RECORDS, 1, -#'state:{0}:records' - 1) .. 'results', table.concat(results, '\n')) end
if at > #ARGV then return result end

local arguments = { '', '', '', '', clock = clock, has_written = when_full ~= nil }
for i = at + 4, #ARGV do arguments[i - at - 3] = ARGV[i] end
local is_reserved, reserved = pcall(reserve, { unpack(KEYS, 5) }, arguments)
if not is_reserved then return result end
result[count + 2] = reserved
if ARGV[at] == '' then return result end
-- @include claims
return result
