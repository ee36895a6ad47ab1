-- Compares bytes, as a sorted set does. The operator `<` depends on the server's locale.
local function is_before(text, other)
  for i = 1, math.min(#text, #other) do
    local difference = string.byte(text, i) - string.byte(other, i)
    if difference ~= 0 then return difference < 0 end
  end
  return #text < #other
end

-- The index that a value has or would have in a sorted set. Many values can share a score, so those are bisected.
local function index_in(key, score, value)
  local low = redis.call('ZCOUNT', key, '-inf', '(' .. score)
  local high = low + redis.call('ZCOUNT', key, score, score)
  while low < high do
    local middle = math.floor((low + high) / 2)
    if is_before(redis.call('ZRANGE', key, middle, middle)[1], value) then low = middle + 1 else high = middle end
  end
  return low
end
