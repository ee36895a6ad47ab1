-- Every script whose arguments can be many includes this first. It restores those that packed-arguments.ts has packed.
local ARGV = ARGV[1] == '\0packed' and cjson.decode(table.concat(ARGV, '', 2)) or ARGV
