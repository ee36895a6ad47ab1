-- Lists the ids on one page of the scan of parts/search.lua.
-- KEYS: pending, delayed, leased, running, prioritized, group-ready, group-delayed, group-leased, group-running
-- ARGV: three values for parts/search.lua, of which only the cursor is set.
-- Result: the ids, separated by '|', and the next cursor unless the scan is finished.
-- @include now, groups, member-in, locators, search
local ID, ids = '^q1' .. string.rep('|[^|]*', 9) .. '|([^|]*)', {}
local _, cursor = scan(function(name, value)
  ids[#ids + 1] = string.match(member_in(KEY[name], value) or '', ID)
end)
return { table.concat(ids, '|'), cursor }
