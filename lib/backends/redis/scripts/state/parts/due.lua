-- Returns the first `limit` members of a kind that are due.
local function due_members(kind, limit)
  return redis.call('ZRANGEBYLEX', DUE, '[' .. kind .. '\t', '(' .. kind .. '\t' .. time_text(now + 1), 'LIMIT', 0, limit)
end

local function due_time_of(member)
  return string.match(member, '\t(%d+)\t') or '0'
end

-- Returns the earliest due time of a kind, or false.
local function next_due_time(kind)
  local member = redis.call('ZRANGEBYLEX', DUE, '[' .. kind .. '\t', '(' .. kind .. '\n', 'LIMIT', 0, 1)[1]
  return member ~= nil and due_time_of(member)
end
