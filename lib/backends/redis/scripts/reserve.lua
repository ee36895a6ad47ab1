-- Makes due jobs and expired leases ready (at most 100 of each), leases jobs up to a limit, and acknowledges earlier
-- deliveries.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, place, paused, limits
-- ARGV: limit (at most 1000, because a command in Lua takes at most 8000 arguments), default lease in ms, token of this
-- reserve, an announcement (or empty, or 'backlog' after a full reserve), then the tokens to acknowledge. Those come last in the
-- script, so an error means that none was acknowledged.
-- Result: ms until the next delay or lease ends (-1 if there is none, or jobs were found), or 'limited' if the queue needs
-- reserve-limited.lua. Then three values for each job (see parts/lease.lua). Then 1 for each acknowledgement, or 0 if it
-- is stale.
-- @include locators-key, next-job
-- @types-first
-- @include now, member, locate, ready, delivery, lease, announcement, acknowledge, when-full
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
local answer = { '-1' }
if PAUSED_SIZE > 0 then return acknowledge(5, answer) end
if LIMITS_SIZE > 0 then return acknowledge(5, { 'limited' }) end

local limit = tonumber(ARGV[1])
lease_plain(limit, recover(), answer)
if ARGV[4] ~= '' and ARGV[4] ~= 'backlog' and #answer <= 3 * limit then publish_announcement(first_score(DELAYED)) end
if #answer == 1 then answer[1] = wait_until(math.min(first_score(DELAYED), first_score(LEASED))) end
return acknowledge(5, answer)
