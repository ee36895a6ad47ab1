-- Marks the message of a lazy job that is getting a record. `target` has its id, a space and the serial that it must have.
-- If a word follows, it must have no claim. Returns an outcome of commit.lua.
local function mark_job(target)
  -- @include ../../parts/member-in, ../../parts/located
  local id, serial, unclaimed = match(target, '(%S+) (%S+)(.*)')
  local found = by_locator(id)
  if not found or found.job[2] ~= serial or unclaimed ~= '' and claim_in_lease(id) then return 0 end
  local name, value, job = found.name, found.value, found.job
  if RUNNING_OF[name] then
    call('HSET', LOCATORS, id, locator_of(name, 'marked', value))
  else
    -- Its next delivery must not count as the first.
    raise(job, 2)
    raise(job, 2)
    local score, changed = call('ZSCORE', KEY[name], value), sub(value, 1, #value - #found.member) .. write(job)
    call('ZADD', KEY[name], score, changed)
    locate(job, name, score, changed)
    call('ZREM', KEY[name], value)
  end
  call('HDEL', LOCATORS, lost_claim_field(id))
  return 1
end
