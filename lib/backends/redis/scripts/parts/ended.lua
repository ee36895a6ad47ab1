-- Writes and reads the notes of parts/notes.lua. A note is the id, and the time in seconds or 'failed'.
local NOTE_SECONDS = 60

local function note_end(job, is_kept_as_failed)
  local waiting = PENDING_SIZE + PRIORITIZED_SIZE + DELAYED_SIZE + GROUP_READY_SIZE + GROUP_DELAYED_SIZE
  if waiting < LONG_QUEUE or not job or not has_locator(job) then return end
  redis.pcall('HSET', LOCATORS, note_field(job[10]), job[10] .. '|' .. (is_kept_as_failed and 'failed' or clock[1]))
end

-- An outcome needs no note. The id can be stored again, and its locator can be missing. So a note holds only for a while, or until a retry.
local function has_ended(id)
  if redis.pcall('HEXISTS', OUTCOMES, id) == 1 then return true end
  local note = redis.pcall('HGET', LOCATORS, note_field(id))
  if type(note) ~= 'string' or string.sub(note, 1, #id + 1) ~= id .. '|' then return false end
  local at = tonumber(string.sub(note, #id + 2))
  if at then return clock[1] - at < NOTE_SECONDS end
  return redis.call('HEXISTS', FAILED, id) == 1
end
