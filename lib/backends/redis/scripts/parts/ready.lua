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

-- Makes a job ready: at its place if it has one, and otherwise after the other jobs of its rank.
local function make_ready(job, since)
  job[11] = ms(since)
  local rank = rank_of(job[8])
  if rank == 0 then
    local delivered = string.match(job[12], '^d(%d+)$')
    if delivered then
      redis.call('ZADD', PRIORITIZED, returned_score(delivered), write(job))
    else
      redis.call('LPUSH', PENDING, write(job))
    end
    return
  end
  local place = string.match(job[12], '^%d+$') or tostring(redis.call('INCR', PLACE))
  -- A deferred job of priority 0 keeps its own place for later.
  if not string.find(job[12], '^d%d+$') then job[12] = place end
  redis.call('ZADD', PRIORITIZED, place_score(rank, place), write(job))
end
