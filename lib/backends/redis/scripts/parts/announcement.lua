-- Publishes the announcement of a worker that has emptied its queues (see lib/internal/standby.ts), unless a delayed job is due
-- before the other workers poll again. ARGV[4] is their poll interval in ms, the channel and the announcement, separated by spaces.
local function publish_announcement(due_at)
  local poll_ms, channel, announcement = string.match(ARGV[4], '^(%S+) (%S+) (.*)$')
  if due_at > now + poll_ms then redis.pcall('PUBLISH', channel, announcement) end
end
