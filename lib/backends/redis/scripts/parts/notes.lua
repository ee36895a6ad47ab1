-- A search for a job without a locator scans the queue. So in a long queue, a keyed or tracked job leaves a note in
-- `locators` when it ends. The last three digits of the id select its field, so a newer note replaces it in time.
local LONG_QUEUE = 1000
-- The locators of an empty queue are deleted at once, unless that would block the server.
local MOST_DELETED_AT_ONCE = 50000

local function note_field(id)
  return '|' .. string.sub(id, -3)
end

-- A job with steps can store its next message before the last one is acknowledged. The locator then leads to that message.
local function locates_waiting_job(locator)
  return type(locator) == 'string' and not string.find(locator, '^%S*leased ')
end
