-- Makes due jobs and expired leases ready (at most 100 of each), leases jobs up to a limit, and acknowledges earlier
-- deliveries.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, place, paused, limits
-- ARGV: limit (at most 1000, because a command in Lua takes at most 8000 arguments), default lease in ms, token of this
-- reserve, the argument of parts/announcement.lua, then the tokens to acknowledge. Those come last in the
-- script, so an error means that none was acknowledged.
-- Result: the wait of parts/announcement.lua (a full reserve may return -1 instead), or 'limited' if the queue needs
-- reserve-limited.lua. Then three values for each job (see parts/lease.lua). Then 1 for each acknowledgement, or 0 if it
-- is stale.
-- @include locators-key, announcement, acknowledge, next-job
local answer = take_shortcut()
if answer then return answer end
-- @types-first
-- @include now, member, locate, ready, delivery, lease, when-full
run_when_full()
-- Lua creates every function anew in each run, so those for tracked jobs wait until a token needs them.
if string.find(table.concat(ARGV, '', 5), '\f', 1, true) then
  -- @include notes, tracked-acks
  local acknowledge_plain = acknowledge
  function acknowledge(first, answer)
    end_tracked(first, #ARGV, acknowledge_plain(first, answer))
    return answer
  end
end
if PAUSED_SIZE > 0 then return acknowledge(5, { announce(false, '-1') }) end
if LIMITS_SIZE > 0 then return acknowledge(5, { 'limited' }) end

local limit = tonumber(ARGV[1])
answer = { '-1' }
lease_plain(limit, recover(), answer)
local is_full = #answer > 3 * limit
if not is_full or must_announce(true) then answer[1] = announce(is_full, wait_of(next_plain_start(is_full) - now)) end
return acknowledge(5, answer)
