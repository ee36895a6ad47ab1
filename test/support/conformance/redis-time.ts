import type { Cluster, Redis } from 'ioredis';
import { keysOf } from '../redis/servers.js';

/**
 * Moves the times of a queue's place by ARGV[1] ms: scores, and for a ready job the time in its member that counts() reads.
 * KEYS: one of them.
 */
const MOVE = `
local kind = redis.call('TYPE', KEYS[1]).ok
local function moved(member)
  local head, since, rest = string.match(member, '^([^|]*q1' .. string.rep('|[^|]*', 10) .. '|)([^|]+)(|.*)$')
  return head and head .. string.format('%.3f', since - ARGV[1]) .. rest or member
end
if kind == 'list' then
  for index, member in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do
    redis.call('LSET', KEYS[1], index - 1, moved(member))
  end
elseif kind == 'hash' then
  for _, field in ipairs({ 'changed-at', 'expires-at' }) do
    if redis.call('HEXISTS', KEYS[1], field) == 1 then redis.call('HINCRBYFLOAT', KEYS[1], field, -ARGV[1]) end
  end
elseif kind == 'zset' then
  local members = redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
  for i = 1, #members, 2 do
    if string.find(KEYS[1], ':prioritized$') or string.find(KEYS[1], ':group%-ready$') then
      redis.call('ZREM', KEYS[1], members[i])
      -- The score of a keyed or tracked job of rank 0 is a time too.
      local score = members[i + 1]
      if string.find(KEYS[1], ':prioritized$') and tonumber(score) > 0 and tonumber(score) < 2 ^ 42 then
        score = string.format('%.3f', score - ARGV[1])
      end
      redis.call('ZADD', KEYS[1], score, moved(members[i]))
    elseif string.find(KEYS[1], ':group%-turns$') then
      redis.call('ZADD', KEYS[1], string.format('%.0f', members[i + 1] - ARGV[1] * 1000), members[i])
    else
      redis.call('ZADD', KEYS[1], string.format('%.3f', members[i + 1] - ARGV[1]), members[i])
    end
  end
end
`;

const PLACES = /:(pending|prioritized|delayed|leased|limits|timers|group-(ready|delayed|leased|turns))$/;

/** The server's clock cannot be advanced, so this moves every stored time back instead. */
export async function passTime(client: Redis | Cluster, prefix: string, seconds: number): Promise<void> {
  const keys = (await keysOf(client, prefix)).filter((key) => PLACES.test(key));
  await Promise.all(keys.map((key) => client.eval(MOVE, 1, key, seconds * 1_000)));
}
