-- Checks and creates records that must be absent and have nothing but an expiry, with three commands for a whole list.
-- The lists are from ARGV[at] to ARGV[last]. Each has the number of its shard, its size, and its fields. Then each record
-- has its expiry as in parts/put.lua and its text from the version on, which are empty if it is only checked.

-- Returns the names of the records that exist, both as a list and as keys. create_records() then skips them.
local function leave_out_taken(at, last)
  local taken = {}
  while at <= last do
    local shard, size = open_shard(ARGV[at]), ARGV[at + 1] + 0
    local records = call('HMGET', shard.records, unpack(ARGV, at + 2, at + 1 + size))
    for n = 1, size do
      local field, due, expires, place = ARGV[at + 1 + n], parse(records[n])
      if expires and has_expired(expires) then
        -- An expired record counts as absent. No one needs its index entries, so they can go even if the commit fails.
        open_index(shard, 'due')
        open_index(shard, 'listed')
        remove_entries(shard, field, due, place)
      elseif expires then
        local name = match(field, '\t(.*)')
        taken[#taken + 1], taken[name] = name, true
        ARGV[at + size + 2 * n + 1] = ''
      end
    end
    at = at + 2 + 3 * size
  end
  return taken
end

-- Most records have the same expiry, and formatting a number is slow.
local expiries, heads = {}, {}

local function create_records(at, last)
  while at <= last do
    local shard, size = shards[ARGV[at]], ARGV[at + 1] + 0
    local scores, texts, count = { '', '' }, { '', '' }, 0
    for n = 1, size do
      local field, expiry, rest = ARGV[at + 1 + n], ARGV[at + size + 2 * n], ARGV[at + size + 2 * n + 1]
      if rest ~= '' then
        if not expiries[expiry] then
          expiries[expiry] = time_of(expiry)
          heads[expiry] = record_head('', expiries[expiry], '')
        end
        scores[count + 1], scores[count + 2] = expiries[expiry], field
        texts[count + 1], texts[count + 2] = field, heads[expiry] .. rest
        count = count + 2
      end
    end
    if count > 0 then
      call('ZADD', shard.expiry, unpack(scores))
      call('HSET', shard.records, unpack(texts))
    end
    at = at + 2 + 3 * size
  end
end
