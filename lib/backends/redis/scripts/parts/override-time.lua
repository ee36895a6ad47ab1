-- The time of an override is stored in its JSON, as an earlier value of the first field: {"rate":<time>,"rate":null}. JSON
-- parsers keep the last value.
local function with_time(json)
  return (string.gsub(json, '^{("%a+":)', '{%1' .. string.format('%.0f', math.floor(now)) .. ',%1'))
end

-- Returns false for data of version 0.4.0, which has no time.
local function override_time(json)
  local _, time = string.match(json or '', '^{("%a+":)(%d+),%1')
  return time or false
end
