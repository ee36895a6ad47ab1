-- Settles or extends deliveries of one queue. A stale settlement writes nothing.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, failed-index, bodies, place, limits, timers, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes
-- ARGV: how long failed jobs are kept in ms (empty: none are kept), how many are kept, then for each settlement its
-- operation and token, and
--   ack:    number of follow-ups, 8 for each (see parts/store-job.lua)
--   return: delay in ms, then attempts, deferrals, graceRounds and rank, each empty if it is unchanged, and the group
--           that a plain job joins (or empty)
--   append: the same, and a plain job loses its place
--   fail:   the failure as JSON, a spare id in case the job's id is missing or in use, and the ms for which its
--           group is held (or empty)
--   extend: ms from now
--   claim:  the same, and the claim of a lazy job
-- Result: 1 for each settlement, or 0 if it is stale. Then the number of failed jobs that retention deleted.
-- @types-first
-- @include packed, locators-key, now, member, locate, ready, groups, group-hold, store-job, failed, notes, ended, delivery, end-job, when-full
run_when_full()
local max_age, max_count = tonumber(ARGV[1]), tonumber(ARGV[2])
local settle = {}
local has_failed = false

function settle.ack(token, i, member)
  local count = tonumber(ARGV[i])
  if member then
    if count > 0 then store_jobs(i + 1, i + 8 * count) end
    ack_job(token, member)
  end
  return i + 1 + 8 * count
end

local function return_plain(token, job, member, due, loses_place)
  if job then
    if loses_place then job[12] = '' else keep_place(job, token) end
    if due then member = write(job) else make_ready(job, now) end
  elseif not due then
    redis.call('LPUSH', PENDING, member)
  end
  if due then redis.call('ZADD', DELAYED, due, member) end
  end_delivery(token)
  if due then locate(job, 'delayed', due, member) end
end

settle['return'] = function(token, i, member, entry, loses_place)
  if not member then return i + 6 end
  local delay, group, job = tonumber(ARGV[i]), ARGV[i + 5], read(member)
  local due = delay > 0 and due_after(delay)
  if job then
    for n, field in ipairs({ 3, 4, 5, 8 }) do
      if ARGV[i + n] ~= '' then job[field] = ARGV[i + n] end
    end
    raise(job, 2)
  end
  if entry then
    return_to_group(entry, job, now, due)
    end_group_delivery(token, false)
  elseif job and group ~= '' then
    job[11] = ms(now)
    join_group(group, rank_of(job[8]), write(job), due, job)
    end_delivery(token)
  else
    return_plain(token, job, member, due, loses_place)
  end
  return i + 6
end

function settle.append(token, i, member, entry)
  return settle['return'](token, i, member, entry, true)
end

function settle.fail(token, i, member)
  if member then
    local job = read(member)
    if max_age then
      keep_failed(job, member, ARGV[i], ARGV[i + 1])
      has_failed = true
    end
    if ARGV[i + 2] ~= '' and group_of(token) then hold_group(token, now + tonumber(ARGV[i + 2])) end
    finish(token)
    note_end(job, max_age ~= nil)
    if job then free(job, max_age ~= nil) end
  end
  return i + 3
end

function settle.extend(token, i, member)
  if member then redis.call('ZADD', group_of(token) and GROUP_LEASED or LEASED, ms(now + tonumber(ARGV[i])), token) end
  return i + 1
end

local applied = {}

-- Only a locator with the score 0 has neither a claim nor a mark.
function settle.claim(token, i, member)
  local id = member and string.match(member, '^q1' .. string.rep('|[^|]*', 9) .. '|([^|]*)')
  local name = group_of(token) and 'group-leased' or 'leased'
  if id and redis.pcall('HGET', LOCATORS, id) == locator_of(name, '0', token) then
    redis.call('HSET', LOCATORS, id, locator_of(name, ARGV[i + 1], token))
    settle.extend(token, i, member)
  else
    applied[#applied] = 0
  end
  return i + 2
end

local i = 3
while i <= #ARGV do
  local token = ARGV[i + 1]
  local member, entry = running_member(token)
  applied[#applied + 1] = member and 1 or 0
  i = settle[ARGV[i]](token, i + 2, member, entry)
end
applied[#applied + 1] = has_failed and prune_failed(max_age, max_count) or 0
if has_freed_locator then
  -- @include locators
  remove_stale_locators()
end
return applied
