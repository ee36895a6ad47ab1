-- Deals a chunk to each candidate of parts/limited.lua, by the rules of contract/chunk-turns.ts.
-- `chunks` is a ChunkRequest whose names are JSON strings. Afterwards, its `maxTurns` is what is left, and its `missing`
-- is what the last turn still wanted.
local PASSES_PER_JOB, MOST_PASSES = 10, 2000
-- A large body must be read whole to find its name, so each of these many bytes counts as one more pass.
local BYTES_PER_PASS = 16384
-- A turn sees only ready jobs, so the due jobs of many groups must become ready much faster than they are taken.
MOST_DUE = 1000

-- The first jobs without a group, in the order of lease_plain().
local function first_plain(count)
  local sorted = redis.call('ZRANGEBYSCORE', PRIORITIZED, '-inf', '(' .. AFTER_TIMED, 'LIMIT', 0, count)
  local members = merge(sorted, redis.call('LRANGE', PENDING, -count, -1), count)
  for _, member in ipairs(redis.call('ZRANGEBYSCORE', PRIORITIZED, AFTER_TIMED, '+inf', 'LIMIT', 0, count - #members)) do
    members[#members + 1] = member
  end
  return members
end

-- Returns the name of a candidate's job and the length of its body, or nil after its last job.
local function name_at(candidate, index, wanted)
  local entries, member = candidate.entries
  if entries then
    if index > #entries then
      for _, entry in ipairs(ready_in(candidate.group, #entries, math.max(wanted, index))) do entries[#entries + 1] = entry end
    end
    member = entries[index] and member_of(entries[index])
  else
    if index > #(candidate.members or {}) then candidate.members = first_plain(index + math.max(wanted, index)) end
    member = candidate.members[index]
  end
  if not member then return nil end
  local job = read(member)
  local body = job and (job[13] == '' and job.body or redis.call('HGET', BODIES, job[13])) or ''
  return string.match(body, '"class":(".-"),"') or '', #body
end

local function deal_chunks(candidates, limit, most, plain_jobs, chunks)
  local dealt, passed, line = {}, 0, {}

  -- Without a name, it takes any job that has a chunk size. Returns true if it took a job.
  local function take_turn(candidate, name, size)
    local entries, before = candidate.entries, candidate.taken
    local missing = math.min(size, candidate.room - before, most - #dealt)
    local index, passes, most_passed = before, entries and missing * PASSES_PER_JOB or 1, passed + MOST_PASSES
    while missing > 0 and passes > 0 and passed < most_passed do
      index = index + 1
      local found, bytes = name_at(candidate, index, missing)
      if not found then break end
      if found == name or not name and chunks.sizes[found] then
        candidate.taken, missing, dealt[#dealt + 1] = candidate.taken + 1, missing - 1, candidate
        -- The jobs to lease must be the first entries.
        if index > candidate.taken then table.insert(entries, candidate.taken, table.remove(entries, index)) end
      else
        passes, passed = passes - 1, passed + 1 + math.floor(bytes / BYTES_PER_PASS)
      end
    end
    if candidate.taken == before then return false end
    candidate.turn, chunks.missing = next_turn(), size - (candidate.taken - before)
    chunks.maxTurns = chunks.maxTurns - 1
    return true
  end

  local partial, filled = chunks.partial
  if partial and most > 0 then
    for _, candidate in ipairs(candidates) do
      if candidate.group == partial.group then filled = candidate end
    end
    if not filled and redis.call('ZSCORE', GROUP_TURNS, partial.group) then
      filled = candidate_of(partial.group, plain_jobs)
      candidates[#candidates + 1] = filled
    end
    if filled and not take_turn(filled, partial.name, partial.missing) then filled = nil end
  end
  for _, candidate in ipairs(candidates) do
    if candidate ~= filled then line[#line + 1] = candidate end
  end
  line[#line + 1] = filled
  for _, candidate in ipairs(line) do
    if #dealt >= limit or chunks.maxTurns <= 0 or passed >= MOST_PASSES then break end
    local name = candidate.taken < candidate.room and name_at(candidate, candidate.taken + 1, 1)
    local size = name and chunks.sizes[name] or 1
    if name and take_turn(candidate, (candidate.entries or size == 1) and name, size) then line[#line + 1] = candidate end
  end
  return dealt
end
