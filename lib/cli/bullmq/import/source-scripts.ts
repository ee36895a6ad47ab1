// KEYS[1] of each script is the start of the queue's keys, such as "bull:mail:". On a cluster it selects the node.

/** The fields of a job's hash that decide how it runs. BullMQ 5 renamed `attemptsMade` to `atm`. */
export const FIELDS = [
  'timestamp',
  'name',
  'data',
  'opts',
  'priority',
  'atm',
  'attemptsMade',
  'deid',
  'rjk',
  'parentKey',
  'defa',
  'processedOn',
] as const;

/** `read()` returns the fields of a job, and a version that changes with them and with its score. */
const SHARED = `
local base, state = KEYS[1], ARGV[1]
local key, isList = base .. state, state == 'wait' or state == 'paused' or state == 'active'
local function isLocked(id)
  return state == 'active' and redis.call('EXISTS', base .. id .. ':lock') == 1
end
local function read(id)
  local fields = redis.call('HMGET', base .. id, '${FIELDS.join("', '")}')
  for index = 1, #fields do fields[index] = fields[index] or '' end
  local score = not isList and redis.call('ZSCORE', key, id) or ''
  local text = score .. '|' .. table.concat(fields, '|')
  return fields, redis.sha1hex(text), score, #text
end`;

/**
 * ARGV: state, offset, limit, bytes. Returns the jobs in the order in which they would run, each as its id, version, score,
 * number of keys about children, the PTTL of the deduplication key that it holds, whether it is locked, whether it has a
 * successor, and its fields.
 */
export const READ_JOBS = `${SHARED}
local offset, limit, bytes = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local ids = isList and redis.call('LRANGE', key, -offset - limit, -offset - 1)
  or redis.call('ZRANGE', key, offset, offset + limit - 1)
local jobs = {}
for index = 1, #ids do
  local id = ids[isList and #ids + 1 - index or index]
  local fields, version, score, size = read(id)
  local deduplicationId = fields[${FIELDS.indexOf('deid') + 1}]
  local job, held = base .. id, base .. 'de:' .. deduplicationId
  local children = redis.call('EXISTS', job .. ':dependencies', job .. ':processed', job .. ':failed', job .. ':unsuccessful')
  local ttl = redis.call('GET', held) == id and redis.call('PTTL', held) or 0
  local successor = ttl ~= 0 and redis.call('EXISTS', base .. 'dn:' .. deduplicationId) or 0
  jobs[index] = { id, version, score, children, ttl, isLocked(id) and 1 or 0, successor, unpack(fields) }
  bytes = bytes - size
  if bytes <= 0 then break end
end
return jobs`;

/**
 * ARGV: state, then the id, timestamp, version and position of each job. Returns a `Removal` for each.
 *
 * An LREM for each job would pass all the jobs that stay. Behind many of them, entries are blanked and removed together.
 */
export const REMOVE_JOBS = `${SHARED}
local results, blanks = {}, 0
local isDeep = tonumber(ARGV[5]) >= 500
local function take(id, index)
  if not isList then return redis.call('ZREM', key, id) == 1 end
  if not isDeep or redis.call('LINDEX', key, index) ~= id then return redis.call('LREM', key, -1, id) == 1 end
  blanks = blanks + 1
  return redis.call('LSET', key, index, '')
end
for at = 2, #ARGV, 4 do
  local id, result = ARGV[at], 'changed'
  local fields, version = read(id)
  if fields[1] ~= ARGV[at + 1] then
    result = 'gone'
  elseif version == ARGV[at + 2] and not isLocked(id) and take(id, -1 - tonumber(ARGV[at + 3])) then
    result = 'removed'
    if state == 'active' then redis.call('SREM', base .. 'stalled', id) end
    redis.call('DEL', base .. id, base .. id .. ':logs')
    local held = base .. 'de:' .. fields[${FIELDS.indexOf('deid') + 1}]
    if redis.call('GET', held) == id and redis.call('PTTL', held) < 0 then redis.call('DEL', held) end
  end
  results[#results + 1] = result
end
if blanks > 0 then redis.call('LREM', key, -blanks, '') end
return results`;

/** ARGV: the scheduler's id, and the id of its delayed job if that goes too. */
export const REMOVE_SCHEDULER = `
local base, id, job = KEYS[1], ARGV[1], ARGV[2]
if job and redis.call('ZREM', base .. 'delayed', job) == 1 then redis.call('DEL', base .. job, base .. job .. ':logs') end
redis.call('ZREM', base .. 'repeat', id)
redis.call('DEL', base .. 'repeat:' .. id)
return {}`;
