-- reserve.lua for a queue with limits or groups.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, place, paused, limits, timers, group-ready, group-delayed, group-leased, group-running, group-permits, group-turns, group-sizes
-- ARGV: limit, default lease in ms, token of this reserve, the argument of parts/announcement.lua, a JSON object with
-- `isFirst`, the connection's `limits` as JSON (or empty), the `refunds` by group and any `chunks`, then the tokens to
-- acknowledge. Those come first, because they free permits.
-- Result: that of reserve.lua. The wait also ends when a rate or a pause lets a job start. One more value at the end
-- is a list with the queue's override as JSON, if it has one. With `chunks`, a pair follows: the number of jobs that the last
-- turn still wanted, and the number of turns that are left.
-- @types-first
-- @include locators-key, now, member, locate, ready, delivery, announcement, lease, groups, timers, override, stored-limits, limited, when-full
run_when_full()
local outcomes, answer = acknowledge_any(6, #ARGV), { '-1' }
if string.find(table.concat(ARGV, '', 6), '\f', 1, true) then
  -- @include notes, tracked-acks
  end_tracked(6, #ARGV, outcomes)
end
local request, dealer = cjson.decode(ARGV[5])
if request.chunks then
  -- @include chunk-turns
  dealer = deal_chunks
end
local limit = tonumber(ARGV[1])
local next_start = lease_limited(limit, request.limits, answer, request, dealer)
answer[1] = announce(#answer > 3 * limit, wait_of(next_start - now))
for _, outcome in ipairs(outcomes) do answer[#answer + 1] = outcome end
-- state/parts/claims.lua would take a bare string for the start of another job.
answer[#answer + 1] = { override or nil }
if request.chunks then answer[#answer + 1] = { request.chunks.missing or 0, request.chunks.maxTurns } end
return answer
