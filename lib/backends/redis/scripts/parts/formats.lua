-- Returns a member without its body (see parts/member.lua). `fields` are the fields 1 to 10, joined.
local function member_head(fields, since, place, ref)
  return 'q1|' .. fields .. '|' .. since .. '|' .. place .. '|' .. ref .. '|'
end

-- Returns an entry of `locators` (see parts/locate.lua).
local function locator_of(key_name, score, head)
  return key_name .. ' ' .. score .. ' ' .. head
end
