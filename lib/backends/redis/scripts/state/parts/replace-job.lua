-- Removes a waiting job, and stores the jobs from ARGV[first] to ARGV[last]. It does both or neither, and returns an outcome
-- of commit.lua. `target` is empty, or the id to remove. For a lazy job, a space and the serial that it must have follow.
local function replace_job(target, first, last)
  local id, serial = match(target, '^(%x+) (%d+)$')
  id = id or target
  local duplicates, found, cursor = {}, nil, nil
  if id ~= '' then
    local ARGV = { id, '', '' }
    -- @include ../../parts/member-in, ../../parts/search
    found, cursor = search(id)
    if not found or RUNNING_OF[found.name] then return cursor and -1 or 0 end
    if serial and found.job[2] ~= serial then return 0 end
  end
  for from = first, last, 8 * JOBS_PER_COMMAND do
    local keys, ids, size = {}, {}, 0
    for i = from, math.min(from + 8 * JOBS_PER_COMMAND - 1, last), 8 do
      if ARGV[i + 2] ~= '' then keys[size + 1], ids[size + 1], size = ARGV[i + 2], ARGV[i + 3], size + 1 end
    end
    local holders = size > 0 and call('HMGET', UNIQUE, unpack(keys))
    for n = 1, size do
      local is_freed = found and holders[n] == id and found.job[9] == keys[n]
      if holders[n] and not is_freed then duplicates[#duplicates + 1] = ids[n] end
    end
  end
  if #duplicates > 0 then return duplicates end
  local outcome = found and remove_job(found) or 1
  store_jobs(first, last, true)
  return outcome
end
