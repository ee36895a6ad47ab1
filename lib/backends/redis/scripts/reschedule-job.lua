-- Gives a ready or delayed job a new delay, or promotes a delayed one.
-- KEYS: pending, delayed, leased, running, prioritized, unique, failed, bodies, group-ready, group-delayed, group-leased, group-running, place, group-permits, group-turns, outcomes
-- ARGV: three values for parts/search.lua, the delay in ms (empty to promote), then optionally a ref (or empty), a new body, and
-- the SHA-1 that the old body must have (or empty).
-- Result: a cursor, or 0 if there is no such job, or 1.
-- @types-first
-- @include locators-key, now, member, locate, ready, groups, member-in, notes, locators, ended, search, job-body, when-full
local found, cursor = search(ARGV[1])
if not found or RUNNING_OF[found.name] then return cursor or 0 end
local name, value, job = found.name, found.value, found.job
local key, is_delayed, is_grouped = KEY[name], string.find(name, 'delayed'), string.find(name, '^group')
-- A job that became ready during the scan counts as promoted.
if ARGV[4] == '' and not is_delayed then return ARGV[3] ~= '' and (tonumber(job[11]) or 0) >= began and 1 or 0 end

if ARGV[7] and ARGV[7] ~= '' and redis.sha1hex(body_of(job)) ~= ARGV[7] then return 0 end

run_when_full()
local old_ref = job[13]
if ARGV[5] then
  job[13], job.body = ARGV[5], ARGV[5] == '' and ARGV[6] or ''
  if job[13] ~= '' then redis.call('HSET', BODIES, job[13], ARGV[6]) end
end

local function remove_old()
  if name == 'pending' then redis.call('LREM', PENDING, 1, value) else redis.call('ZREM', key, value) end
end

-- As everywhere, the new value is written before the old one is removed.
local function replace_in_place()
  local changed = string.sub(value, 1, #value - #found.member) .. write(job)
  if changed == value then return end
  if name ~= 'pending' then
    local score = redis.call('ZSCORE', key, value)
    redis.call('ZADD', key, score, changed)
    locate(job, name, score, changed)
  elseif redis.pcall('LSET', PENDING, found.index, changed).err then
    -- The user lacks this permission, so the job loses its place.
    make_ready(job, now)
  else
    return
  end
  remove_old()
end

local function move(due)
  local since = due or math.min(now, tonumber(redis.call('ZSCORE', key, value)))
  job[11] = ms(since)
  local changed = write(job)
  if is_grouped then
    local group, rank, place = split_entry(value)
    changed = entry_of(group, rank, place, changed)
    return_to_group(changed, job, since, due)
    if not due then redis.call('ZREM', GROUP_PERMITS, hold_of(group, place)) end
  elseif due then
    redis.call('ZADD', DELAYED, due, changed)
    locate(job, 'delayed', due, changed)
  else
    make_ready(job, since)
  end
  if not (due and is_delayed and changed == value) then remove_old() end
end

local delay = tonumber(ARGV[4]) or 0
if delay > 0 or is_delayed then move(delay > 0 and due_after(delay)) else replace_in_place() end
if old_ref ~= '' and old_ref ~= job[13] then redis.call('HDEL', BODIES, old_ref) end
return 1
