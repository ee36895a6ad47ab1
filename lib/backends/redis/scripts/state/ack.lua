-- Acknowledges deliveries together with writes of records. A reserve may follow, whose script commits.ts puts in front of
-- this one as the function `reserve`. It cannot run on a cluster.
-- KEYS: records
-- There is one such key for each shard. The keys of the reserve follow, or `pending` of the queue. Other keys are derived.
-- ARGV: the number of arguments that the commits take, and the commits (see parts/commits.lua). Each has the part of its
-- queue's keys that precedes 'pending', the token, and its writes. For a reserve, the arguments of parts/claims.lua follow,
-- and then its own.
-- Result: the time, an outcome for each commit, and the result of the reserve unless that failed. An outcome is 1 if
-- applied, 0 for a conflict, or an error. An error of the whole request comes instead of the result.
-- @include ../../parts/packed, ../../parts/now, record, put, commits
-- The queue of the current commit. `acked` has the tokens that close_queue() must still remove.
local base, RUNNING, queue, acked

local function open_queue()
  -- @include any-job
  return { running_member = running_member, ack_job = ack_job, tidy = tidy }
end

-- An error in this is ignored, because leftover tokens and locators are harmless.
local function close_queue()
  if #acked > 0 then
    local PENDING, DELAYED, LIMITS = base .. 'pending', base .. 'delayed', base .. 'limits'
    local PRIORITIZED, LOCATORS = base .. 'prioritized', base .. 'locators'
    local ARGV = acked
    -- @include ../../parts/notes, ../../parts/tracked-acks
    call('ZREM', base .. 'leased', unpack(acked))
    end_tracked(1, #acked)
  end
  if queue then queue.tidy() end
end

-- The records come first. If the script stops midway, no ack may lack its records.
local function ack(at, last)
  if ARGV[at] ~= base then
    if base then pcall(close_queue) end
    base, RUNNING, queue, acked = ARGV[at], ARGV[at] .. 'running', nil, {}
  end
  local token = ARGV[at + 1]
  if not check_writes(at + 2, last) then return 0 end
  -- The token shows whether the job has a group, or must be read for another reason (see ../parts/lease.lua).
  if sub(token, -1) == 'h' or string.find(token, '\t', 1, true) then
    queue = queue or open_queue()
    local member = queue.running_member(token)
    if not member then return 0 end
    apply_writes(at + 2, last)
    queue.ack_job(token, member)
  else
    if call('HEXISTS', RUNNING, token) == 0 then return 0 end
    apply_writes(at + 2, last)
    call('HDEL', RUNNING, token)
    acked[#acked + 1] = token
  end
  return 1
end

local at = 2 + ARGV[1]
local rejection = run_commits(ack, 2, at - 1)
if rejection then return rejection end
if base then pcall(close_queue) end
if at > #ARGV then return result end

local arguments = { '', '', '', '', clock = clock, claim = ARGV.claim, has_written = when_full ~= nil }
for i = at + 4, #ARGV do arguments[i - at - 3] = ARGV[i] end
local is_reserved, reserved = pcall(reserve, { unpack(KEYS, 5) }, arguments)
if not is_reserved then return result end
result[#result + 1] = reserved
if ARGV[at] == '' then return result end
-- @include claims
return result
