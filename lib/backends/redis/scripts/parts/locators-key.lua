-- keyspace.ts adds this key after those that the script lists. Its type is not checked, so plain jobs need no command for it.
local LOCATORS = KEYS[#KEYS]
