-- Applies commits that store, remove or mark jobs of one queue, or only write records. It cannot run on a cluster.
-- KEYS: records
-- There is one such key for each shard, and then `pending` of the queue, if there is one. Other keys are derived.
-- ARGV: a notification (a channel, a space and the queue, or empty), and then the commits (see parts/commits.lua). Each has
--   1 if it adds a job or a record, which a full server rejects, and otherwise 0
--   'push', and the fields 1 to 9 that its jobs share. Or 'store', and the target of parts/replace-job.lua. Or 'mark' or
--   'check', and the argument of parts/mark-job.lua. A check is the mark of the job's own worker.
--   the numbers of arguments that its new records and its other writes take
--   its new records (see parts/new-records.lua), and its other writes (see parts/commits.lua)
--   for each job, the id and the body, or the 8 values of ../parts/store-job.lua after 'store'
-- 'merged' is like 'push', for separate pushes that each have one job and one record with its id as the name. A conflict leaves
-- out only that push.
-- Result: the time, and an outcome for each commit: 1 if applied (2 if it may have freed a group), 0 for a conflict, the ids
-- of duplicates or of the pushes that were left out, -1 if a removal needs a scan, or an error. An error of the whole request
-- comes instead of the result.
-- @include ../../parts/packed, ../../parts/now, ../../parts/formats, record, put
local base, queue = sub(KEYS[5] or '', 1, -#'pending' - 1), nil

-- @include commits, new-records
local JOBS_PER_COMMAND = 250

-- Stores tracked jobs that have no delay, priority, key, group or large body, apart from those whose ids are in `taken`.
local function push(shared_fields, first, last, taken)
  for from = first, last, 2 * JOBS_PER_COMMAND do
    local members, locators, count = { '', '' }, { '', '' }, 0
    for i = from, math.min(from + 2 * JOBS_PER_COMMAND - 1, last), 2 do
      if not taken[ARGV[i]] then
        local id, since = ARGV[i], due_after(0)
        local head = member_head(shared_fields .. '|' .. id, since, '', '')
        members[count + 1], members[count + 2] = since, head .. ARGV[i + 1]
        locators[count + 1], locators[count + 2] = id, locator_of('prioritized', since, head)
        count = count + 2
      end
    end
    if count > 0 then
      call('ZADD', base .. 'prioritized', unpack(members))
      redis.pcall('HSET', base .. 'locators', unpack(locators))
    end
  end
end

-- The usual case of a check, which then needs no code for other kinds of jobs.
local function is_running(target)
  local id, serial = match(target, '(%S+) (%S+)')
  local token = match(call('HGET', base .. 'locators', id) or '', '^leased %S+ (.*)')
  return token and match(call('HGET', base .. 'running', token) or '', '^q1|[^|]*|([^|]*)') == serial
end

local function open_queue()
  -- @include any-job, ../../parts/store-job, replace-job, mark-job
  return { store = replace_job, mark = mark_job, check = mark_job, tidy = tidy }
end

local function commit(at, last)
  local is_new, action, target = ARGV[at] == '1', ARGV[at + 1], ARGV[at + 2]
  local lists = at + 5
  local writes = lists + ARGV[at + 3]
  local jobs = writes + ARGV[at + 4]
  local taken = leave_out_taken(lists, writes - 1)
  if #taken > 0 and action ~= 'merged' or not check_writes(writes, jobs - 1) then return 0 end
  if when_full and is_new then return when_full end

  -- The jobs come first. If the script stops midway, no record may describe a job that was not stored.
  local outcome = 1
  if action == 'push' or action == 'merged' then
    push(target, jobs, last, taken)
  elseif action ~= 'check' or not is_running(target) then
    queue = queue or open_queue()
    outcome = queue[action](target, jobs, last, taken)
  end
  if outcome == 1 or outcome == 2 then
    create_records(lists, writes - 1)
    apply_writes(writes, jobs - 1)
  end
  return #taken > 0 and taken or outcome
end

local rejection = run_commits(commit, 2, #ARGV)
if rejection then return rejection end
-- Leftover locators are harmless.
if queue then pcall(queue.tidy) end
-- Notifications are optional, so a forbidden PUBLISH is not an error.
if ARGV[1] ~= '' then redis.pcall('PUBLISH', match(ARGV[1], '(%S+) (.*)')) end
return result
