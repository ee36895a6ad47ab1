-- The field of a record is its kind, a tab and its name. Its text has six parts, separated by line feeds: due time,
-- expiry time, time of the write, place in a group, version and value. The first, second and fourth may be empty.
-- Returns the due time, expiry time, place and version, or nil for a record that is missing or malformed.
local function parse(record)
  if record then return string.match(record, '^(%d*)\n(%d*)\n%d+\n([^\n]*)\n([^\n]+)\n') end
  return nil
end

local function has_expired(expires)
  return expires ~= '' and tonumber(expires) <= now
end

-- The members of DUE and LISTED all have the score 0, so they sort as text: kind, due time or place, and name.
local function member_of(field, order)
  local tab = string.find(field, '\t', 1, true)
  return string.sub(field, 1, tab) .. order .. string.sub(field, tab)
end

local function field_of(member)
  local kind, name = string.match(member, '^([^\t]*).*(\t[^\t]*)$')
  return kind and kind .. name or ''
end

-- A time has 16 digits, so that it sorts as text.
local function time_text(time)
  return string.format('%016.0f', math.min(math.max(time, 0), 2 ^ 53))
end

-- Deletes records with their index entries. `records` has the text of each field.
local function delete(fields, records)
  local dues, places = {}, {}
  for i, field in ipairs(fields) do
    local due, _, place = parse(records[i])
    if due and due ~= '' then dues[#dues + 1] = member_of(field, due) end
    if place and place ~= '' then places[#places + 1] = member_of(field, place) end
  end
  call_with('HDEL', RECORDS, fields)
  call_with('ZREM', DUE, dues)
  call_with('ZREM', LISTED, places)
  call_with('ZREM', EXPIRY, fields)
end
