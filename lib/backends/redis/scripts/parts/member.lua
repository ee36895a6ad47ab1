-- A job is one member: 'q1', 13 fields that each follow a '|', then '|' and the body. A member of any other form is
-- malformed, and is moved unchanged.
-- Fields: 1 v, 2 serial, 3 attempts, 4 deferrals, 5 graceRounds, 6 leaseSeconds, 7 priority, 8 rank, 9 uniqueKey, 10
-- id, 11 ready since (ms), 12 place (see ready.lua; may be empty), 13 ref (the field of a large body in `bodies`, or
-- empty).
-- @include formats
local MEMBER = '^q1' .. string.rep('|([^|]*)', 13) .. '|()'

local function read(member)
  local job = { string.match(member, MEMBER) }
  if #job == 0 then return nil end
  job.body = string.sub(member, job[14])
  return job
end

local function write(job)
  return member_head(table.concat(job, '|', 1, 10), job[11], job[12], job[13]) .. job.body
end

-- An invalid count stays unchanged, so that the decoder can report it.
local function one_more(text)
  return string.find(text, '^%d+$') and string.format('%.0f', tonumber(text) + 1) or text
end

local function raise(job, field)
  job[field] = one_more(job[field])
end

-- The same test as in member.ts, which begins the ref of a tracked job with 't'. `text` contains the inline body.
local function is_tracked(version, ref, text)
  return version ~= '1' and (string.sub(ref, 1, 1) == 't' or string.find(text, '"track"', 1, true) ~= nil)
end

-- See parts/locate.lua.
local has_freed_locator = false
local function has_locator(job)
  return job[9] ~= '' or is_tracked(job[1], job[13], job.body)
end

-- The field of `locators` that keeps the claim of a lazy job after its first lease has expired.
local function lost_claim_field(id)
  return '!' .. id
end

-- Frees the job's unique key, unless another job holds it by now, and deletes its locator and its large body.
local function free(job, keep_body)
  if has_locator(job) then
    redis.pcall('HDEL', LOCATORS, job[10], lost_claim_field(job[10]))
    has_freed_locator = true
  end
  if job[9] ~= '' and redis.call('HGET', UNIQUE, job[9]) == job[10] then redis.call('HDEL', UNIQUE, job[9]) end
  if job[13] ~= '' and not keep_body then redis.call('HDEL', BODIES, job[13]) end
end
