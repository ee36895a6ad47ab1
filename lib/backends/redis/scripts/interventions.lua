-- Reads the pauses and the override of a queue.
-- KEYS: paused, pause-time, limits, timers
-- ARGV: how many paused groups are wanted.
-- Result: now in ms; a number above 0 if the queue is paused; the start of that pause, the stored limits, the override and
-- its time (each may be nil); and for each pause in `timers` its group, its start or nil, and its end.
-- @include now, override, override-time, pause-times
local override = redis.call('HGET', LIMITS, 'override')
local answer = {
  ms(now), redis.call('STRLEN', PAUSED), redis.call('HGET', PAUSE_TIME, 'since'), stored_limits(), override,
  override_time(override),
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
