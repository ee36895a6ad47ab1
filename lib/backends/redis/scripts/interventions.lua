-- Reads the pauses and the override of a queue.
-- KEYS: paused, pause-time, limits, timers
-- ARGV: how many paused groups are wanted.
-- Result: now in ms; a number above 0 if the queue is paused; the start of that pause (see pause.lua), the stored limits,
-- those that version 0.2.0 applied last and the override (each may be nil); and for each pause in `timers` its group, its
-- start or nil, and its end.
-- @include now, pause-times
local mark_length = redis.call('STRLEN', PAUSED)
local answer = {
  ms(now), mark_length, mark_length > 1 and redis.call('HGET', PAUSE_TIME, 'since'),
  redis.call('HGET', LIMITS, 'stored'), redis.call('HGET', LIMITS, 'applied'), redis.call('HGET', LIMITS, 'override'),
}
local function add(group)
  local ends_at = pause_end(group)
  if ends_at > now then answer[#answer + 1] = { group, pause_start(group, ends_at) or false, ms(ends_at) } end
end

add('')
-- A group has up to three timers. Those that end last come first, so rates never hide a pause until a resume.
local wanted = tonumber(ARGV[1])
for _, name in ipairs(redis.call('ZREVRANGEBYSCORE', TIMERS, '+inf', ms(now), 'LIMIT', 0, 3 * wanted)) do
  local group = string.match(name, '^pause:(.+)$')
  if group and wanted > 0 then
    add(group)
    wanted = wanted - 1
  end
end
return answer
