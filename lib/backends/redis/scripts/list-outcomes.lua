-- Lists a part of the outcomes of each queue. A cluster has none.
-- KEYS: outcomes, outcome-times
-- There are two such keys for each queue.
-- ARGV: 1 for the newest first (or 0), 1 to leave out the values (or 0), limit, offset, then optionally the time and the id
-- after which to begin.
-- Result: the time, and a list for each queue. It has the id, the time of the end and the text of each outcome. That text is
-- the expiry time, a space and the value.
-- @include now, sorted-index
local is_newest_first, is_brief, limit = ARGV[1] == '1', ARGV[2] == '1', tonumber(ARGV[3])

local function offset_in(times)
  if not ARGV[5] then return tonumber(ARGV[4]) end
  local before = index_in(times, ARGV[5], ARGV[6])
  if is_newest_first then return redis.call('ZCARD', times) - before end
  return tonumber(redis.call('ZSCORE', times, ARGV[6])) == tonumber(ARGV[5]) and before + 1 or before
end

local replies = { math.floor(now) }
for key = 1, #KEYS, 2 do
  local offset, page = offset_in(KEYS[key + 1]), {}
  local found = redis.call(is_newest_first and 'ZREVRANGE' or 'ZRANGE', KEYS[key + 1], offset, offset + limit - 1, 'WITHSCORES')
  for i = 1, #found, 2 do
    -- An outcome without a value counts as expired.
    local text = redis.call('HGET', KEYS[key], found[i]) or '0 '
    page[#page + 1], page[#page + 2], page[#page + 3] = found[i], found[i + 1], is_brief and string.match(text, '^%d* ') or text
  end
  replies[#replies + 1] = page
end
return replies
