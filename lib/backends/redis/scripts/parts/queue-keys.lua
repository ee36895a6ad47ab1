-- For a script that serves several queues. It declares only `pending` of each, and derives the other keys, which have the
-- same hash tag. The other parts then work on the selected queue. Reading a size also checks the type of its key.
local DELAYED, LEASED, RUNNING, PRIORITIZED, BODIES, PLACE, PAUSED, LIMITS, TIMERS, LOCATORS
local GROUP_READY, GROUP_DELAYED, GROUP_LEASED, GROUP_RUNNING, GROUP_PERMITS, GROUP_TURNS, GROUP_SIZES
local DELAYED_SIZE, LEASED_SIZE, RUNNING_SIZE, PRIORITIZED_SIZE, PAUSED_SIZE, LIMITS_SIZE
local TIMERS_SIZE, GROUP_DELAYED_SIZE, GROUP_LEASED_SIZE, GROUP_RUNNING_SIZE
local base

-- Selects the keys that show whether a queue has jobs.
local function select_queue(index)
  PENDING = KEYS[index]
  base = string.sub(PENDING, 1, -#'pending' - 1)
  DELAYED, LEASED, RUNNING = base .. 'delayed', base .. 'leased', base .. 'running'
  PRIORITIZED, LIMITS = base .. 'prioritized', base .. 'limits'
end

local function select_group_keys()
  TIMERS = base .. 'timers'
  GROUP_READY, GROUP_DELAYED, GROUP_LEASED = base .. 'group-ready', base .. 'group-delayed', base .. 'group-leased'
  GROUP_RUNNING, GROUP_PERMITS = base .. 'group-running', base .. 'group-permits'
  GROUP_TURNS, GROUP_SIZES = base .. 'group-turns', base .. 'group-sizes'
end

local function read_sizes()
  BODIES, PLACE, PAUSED, LOCATORS = base .. 'bodies', base .. 'place', base .. 'paused', base .. 'locators'
  redis.call('LLEN', PENDING)
  redis.call('HLEN', BODIES)
  redis.call('STRLEN', PLACE)
  DELAYED_SIZE, LEASED_SIZE = redis.call('ZCARD', DELAYED), redis.call('ZCARD', LEASED)
  RUNNING_SIZE, PRIORITIZED_SIZE = redis.call('HLEN', RUNNING), redis.call('ZCARD', PRIORITIZED)
  PAUSED_SIZE, LIMITS_SIZE = redis.call('STRLEN', PAUSED), redis.call('HLEN', LIMITS)
end

local function read_group_sizes()
  for _, key in ipairs({ GROUP_READY, GROUP_PERMITS, GROUP_TURNS, GROUP_SIZES }) do redis.call('ZCARD', key) end
  TIMERS_SIZE, GROUP_DELAYED_SIZE = redis.call('ZCARD', TIMERS), redis.call('ZCARD', GROUP_DELAYED)
  GROUP_LEASED_SIZE, GROUP_RUNNING_SIZE = redis.call('ZCARD', GROUP_LEASED), redis.call('HLEN', GROUP_RUNNING)
end
