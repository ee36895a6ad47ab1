-- Jobs are ordered by rank, highest first, and then by place. Each rank has 2^42 places.
local PLACES = 4398046511104

local function rank_of(text)
  local rank = string.match(text, '^-?%d+$') and tonumber(text) or 0
  return math.abs(rank) <= 1000 and rank or 0
end

local function place_score(rank, place)
  return string.format('%.0f', tonumber(place) - rank * PLACES)
end

-- The place of a delivered job of priority 0 is 'd' and the time of its first delivery, which ends the token.
local function keep_place(job, token)
  if rank_of(job[7]) ~= 0 or string.find(job[12], '^d%d+$') then return end
  job[12] = 'd' .. (string.match(token, '%.(%d+)h?$') or '0')
end

-- Between -2^40 and 0, which is after rank 1 and before `pending`. Powers of two keep every microsecond distinct.
local function returned_score(delivered)
  return string.format('%.17g', (tonumber(delivered) - 2 ^ 53) / 2 ^ 13)
end

-- A list cannot be searched, so a keyed or tracked job never joins `pending`. It waits in `prioritized`, scored by the time
-- at which it became ready, which is between 0 and the scores of rank -1. A reserve merges the two by that time.
local AFTER_TIMED = '4398046511104'

-- When a member of `pending`, or of `prioritized` below AFTER_TIMED, became ready. It is 0 for one that comes first anyway.
local function ready_since(member)
  local rank, since, delivered = string.match(member, '^q1|[^|]*|[^|]*|[^|]*|[^|]*|[^|]*|[^|]*|[^|]*|([^|]*)|[^|]*|[^|]*|([^|]*)|(d?)')
  return rank and delivered == '' and (rank == '0' or rank_of(rank) == 0) and tonumber(since) or 0
end

-- Merges members of `prioritized` with a range of `pending`, whose next job is last. Returns at most `limit` members,
-- and for each how many of them up to there are from `prioritized`.
local function merge(sorted, listed, limit)
  local members, counts, s, l = {}, {}, 1, #listed
  local sorted_at, listed_at
  for i = 1, math.min(limit, #sorted + #listed) do
    if l > 0 and sorted[s] then
      sorted_at, listed_at = sorted_at or ready_since(sorted[s]), listed_at or ready_since(listed[l])
    end
    if l == 0 or sorted[s] and sorted_at <= listed_at then
      members[i], s, sorted_at = sorted[s], s + 1, nil
    else
      members[i], l, listed_at = listed[l], l - 1, nil
    end
    counts[i] = s - 1
  end
  return members, counts
end

-- Makes a job ready: at its place if it has one, and otherwise after the other jobs of its rank.
local function make_ready(job, since)
  job[11] = ms(since)
  local rank, delivered, score = rank_of(job[8]), string.match(job[12], '^d(%d+)$'), job[11]
  if rank ~= 0 then
    local place = string.match(job[12], '^%d+$') or tostring(redis.call('INCR', PLACE))
    -- A deferred job of priority 0 keeps its own place for later.
    if not delivered then job[12] = place end
    score = place_score(rank, place)
  elseif delivered then
    score = returned_score(delivered)
  elseif not has_locator(job) then
    return redis.call('LPUSH', PENDING, write(job))
  end
  local member = write(job)
  redis.call('ZADD', PRIORITIZED, score, member)
  locate(job, 'prioritized', score, member)
end
