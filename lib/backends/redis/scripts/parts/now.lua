-- The server's clock in milliseconds, to the microsecond.
local clock = redis.call('TIME')
local now = clock[1] * 1000 + clock[2] / 1000

local function ms(time)
  return string.format('%.3f', time)
end

-- The same text for a whole millisecond and its microseconds. Formatting a large number is slow, so the last one is kept.
local last_whole, last_text
local function ms_and_micros(whole, micros)
  if whole ~= last_whole then last_whole, last_text = whole, string.format('%.0f', whole) end
  return string.format('%s.%03d', last_text, micros)
end

-- The time at which a job becomes ready. Each is a microsecond later than the last, so that jobs with one delay keep their order.
local second_at, due_micros = clock[1] * 1000, clock[2] - 1
local function due_after(delay)
  due_micros = due_micros + 1
  local micros = due_micros % 1000
  return ms_and_micros(second_at + delay + (due_micros - micros) / 1000, micros)
end
