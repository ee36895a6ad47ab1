-- Every script whose arguments can be many includes this first. It restores those that packed-arguments.ts has packed.
-- They are a marker, the number of pieces of a JSON array, those pieces, and then strings that join the long values. In
-- the array, a number stands for that many of the next bytes of those strings.
local ARGV = ARGV
if ARGV[1] == '\0packed' then
  local packed, last = ARGV, 2 + ARGV[2]
  local joined, at = '', 0
  ARGV = cjson.decode(table.concat(packed, '', 3, last))
  for i = 1, last < #packed and #ARGV or 0 do
    local bytes = ARGV[i]
    if type(bytes) == 'number' then
      if at == #joined then last, joined, at = last + 1, packed[last + 1], 0 end
      ARGV[i], at = bytes == #joined and joined or string.sub(joined, at + 1, at + bytes), at + bytes
    end
  end
end
