-- A search for a job without a locator scans the queue. So in a long queue, a keyed or tracked job leaves a note in
-- `locators` when it ends. The last three digits of the id select its field, so a newer note replaces it in time.
local LONG_QUEUE, NOTE_MS = 1000, 60000

local function note_field(id)
  return '|' .. string.sub(id, -3)
end

local function note_end(job, is_kept_as_failed)
  local waiting = PENDING_SIZE + PRIORITIZED_SIZE + DELAYED_SIZE + GROUP_READY_SIZE + GROUP_DELAYED_SIZE
  if waiting < LONG_QUEUE or not job or not has_locator(job) then return end
  redis.pcall('HSET', LOCATORS, note_field(job[10]), job[10] .. '|' .. (is_kept_as_failed and 'failed' or ms(now)))
end

-- Versions up to 0.2.0 can store the id again without a locator, so a note holds only for a while, or until a retry.
local function has_ended(id)
  local note = redis.pcall('HGET', LOCATORS, note_field(id))
  if type(note) ~= 'string' or string.sub(note, 1, #id + 1) ~= id .. '|' then return false end
  local at = tonumber(string.sub(note, #id + 2))
  if at then return now - at < NOTE_MS end
  return redis.call('HEXISTS', FAILED, id) == 1
end
