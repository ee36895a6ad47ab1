-- A grouped job is an entry: its group, a tab, its order, and its member. The order is 4 digits for the rank and 13 for
-- the place. All scores of `group-ready` are 0, so it is sorted by entry and the jobs of a group are one range. A group's
-- name contains no control character.
-- The token of a grouped delivery begins with the group and a tab, so a group's tokens are one range of `group-permits`.
-- `group-turns` scores a group that may have a job to start by the time of its turn in microseconds. Any script can offer
-- a turn without knowing the limits. A reserve postpones or removes the turn of a group that is blocked or empty.

-- The rank of a job that has started in an ordered group. It stays ahead of the group's other jobs.
local STARTED = '0000'

-- Returns nil for a member or a token without a group.
local function group_of(text)
  local tab = string.find(text, '\t', 1, true)
  return tab and string.sub(text, 1, tab - 1)
end

-- Returns the group, the rank, the place and the member. A malformed entry is all member, so it fails instead of blocking
-- its queue.
local function split_entry(entry)
  local group, rank, place, rest = string.match(entry, '^([^\t]+)\t(....)(.............)()')
  if not group then return string.match(entry, '^([^\t]+)\t') or 'malformed', '1001', '0000000000000', entry end
  return group, rank, place, string.sub(entry, rest)
end

local function member_of(entry)
  return (select(4, split_entry(entry)))
end

local function entry_of(group, rank, place, member)
  return group .. '\t' .. rank .. place .. member
end

local function ready_in(group, offset, count)
  return redis.call('ZRANGE', GROUP_READY, '[' .. group .. '\t', '(' .. group .. '\n', 'BYLEX', 'LIMIT', offset, count)
end

-- While a started job of an ordered group is delayed, this hold is in `group-permits`, directly after the group's tokens.
local function hold_of(group, place)
  return group .. '\n' .. place
end

local function permits_of(group, with_holds, most)
  local after = '(' .. group .. (with_holds and '\v' or '\n')
  return #redis.call('ZRANGE', GROUP_PERMITS, '[' .. group .. '\t', after, 'BYLEX', 'LIMIT', '0', most)
end

-- Each turn is a microsecond later than the last. Giving a turn takes longer than that, so the next script has later ones.
local last_turn = math.floor(now * 1000) - 1
local function next_turn()
  last_turn = last_turn + 1
  return last_turn
end

local function offer_turn(group)
  redis.call('ZADD', GROUP_TURNS, 'NX', string.format('%.0f', next_turn()), group)
end

local function rank_digits(rank)
  return string.format('%04d', 1001 - rank)
end

-- Stores a job of a group as ready, or as delayed if it has a due time. `job` is for its locator.
local function put_in_group(group, rank, place, member, due, job)
  local entry = entry_of(group, rank, place, member)
  if due then
    if rank == STARTED then redis.call('ZADD', GROUP_PERMITS, 0, hold_of(group, place)) end
    redis.call('ZADD', GROUP_DELAYED, due, entry)
    locate(job, 'group-delayed', due, entry)
  else
    offer_turn(group)
    redis.call('ZADD', GROUP_READY, '0', entry)
    locate(job, 'group-ready', '0', entry)
  end
end

local function place_digits(place)
  return string.format('%07d%06d', place / 1e6, place % 1e6)
end

-- The field in `limits` sends every worker to reserve-limited.lua.
local is_marked = false
local function mark_grouped()
  if not is_marked then is_marked = redis.call('HSET', LIMITS, 'has-groups', 1) end
end

-- Adds a job to the end of a group.
local function join_group(group, rank, member, due, job)
  mark_grouped()
  redis.call('ZADD', GROUP_SIZES, 'INCR', '1', group)
  put_in_group(group, rank_digits(rank), place_digits(redis.call('INCR', PLACE)), member, due, job)
end

-- Call after a job has left its group. The size is for `stats`, so a wrong one must not cost a group its turn.
local function leave_group(group)
  if tonumber(redis.call('ZADD', GROUP_SIZES, 'INCR', '-1', group)) <= 0 then
    redis.call('ZREM', GROUP_SIZES, group)
    if #ready_in(group, 0, 1) == 0 then return redis.call('ZREM', GROUP_TURNS, group) end
  end
  offer_turn(group)
end

-- Returns a delivered job to its place in its group. `job` has the changes, and is nil if the member is malformed.
local function return_to_group(entry, job, since, due)
  local group, rank, place, member = split_entry(entry)
  if job then
    job[11] = ms(since)
    member = write(job)
    if rank ~= STARTED then rank = rank_digits(rank_of(job[8])) end
  end
  put_in_group(group, rank, place, member, due, job)
end

local function promote_in_group(entry, since)
  local group, _, place, member = split_entry(entry)
  return_to_group(entry, read(member), since)
  redis.call('ZREM', GROUP_PERMITS, hold_of(group, place))
  redis.call('ZREM', GROUP_DELAYED, entry)
end

-- Call after an entry was deleted from `group-ready` or `group-delayed`.
local function discard_entry(entry)
  local group, rank, place, member = split_entry(entry)
  if rank == STARTED then redis.call('ZREM', GROUP_PERMITS, hold_of(group, place)) end
  local job = read(member)
  if job then free(job) end
  leave_group(group)
end

-- The first phase of ending a delivery. With `leaves`, its job leaves the group. Returns 1, or 0 if the token is stale.
local function stop_running(token, leaves)
  local was_running = redis.call('HDEL', GROUP_RUNNING, token)
  if leaves and was_running == 1 then leave_group(group_of(token)) else offer_turn(group_of(token)) end
  return was_running
end

-- The tokens leave `group-leased` last, as in parts/delivery.lua. If the script stops earlier, a reclaim does the rest.
local function free_permits(...)
  redis.call('ZREM', GROUP_PERMITS, ...)
  redis.call('ZREM', GROUP_LEASED, ...)
end

local function end_group_delivery(token, leaves)
  stop_running(token, leaves)
  free_permits(token)
end
