-- Finds the queue's commands that the user may not run. It runs none of them.
-- KEYS: pending
-- ARGV: key of the registry, notification channel.
-- Result: their names.
local REGISTRY, CHANNEL = ARGV[1], ARGV[2]
local commands = {
  { 'PING' },
  { 'TIME' },
  { 'PUBLISH', CHANNEL, '' },
  { 'SUBSCRIBE', CHANNEL },
  { 'SADD', REGISTRY, '' },
  { 'SMEMBERS', REGISTRY },
  { 'SET', PENDING, '' },
  { 'DEL', PENDING },
  { 'INCR', PENDING },
  { 'STRLEN', PENDING },
  { 'EXISTS', PENDING },
  { 'LPUSH', PENDING, '' },
  { 'LLEN', PENDING },
  { 'LRANGE', PENDING, '0', '0' },
  { 'LTRIM', PENDING, '0', '0' },
  { 'LREM', PENDING, '0', '' },
  { 'ZADD', PENDING, '0', '' },
  { 'ZREM', PENDING, '' },
  { 'ZSCORE', PENDING, '' },
  { 'ZCARD', PENDING },
  { 'ZCOUNT', PENDING, '0', '0' },
  { 'ZRANGE', PENDING, '0', '0' },
  { 'ZRANGEBYSCORE', PENDING, '0', '0' },
  { 'ZREVRANGE', PENDING, '0', '0' },
  { 'ZREVRANGEBYSCORE', PENDING, '0', '0' },
  { 'ZREMRANGEBYRANK', PENDING, '0', '0' },
  { 'HSET', PENDING, '', '' },
  { 'HSETNX', PENDING, '', '' },
  { 'HGET', PENDING, '' },
  { 'HDEL', PENDING, '' },
  { 'HLEN', PENDING },
  { 'HEXISTS', PENDING, '' },
  { 'HKEYS', PENDING },
}
local refused = {}
for _, command in ipairs(commands) do
  if not redis.acl_check_cmd(unpack(command)) then refused[#refused + 1] = command[1] end
end
return refused
