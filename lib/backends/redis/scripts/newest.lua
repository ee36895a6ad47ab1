-- Lists a page of a queue's jobs in one state, newest first. A job's place is a time in microseconds and then a name.
-- The time is when the job became ready. For a delayed job it is the time in its id.
-- The keys are in the order of delivery. So they are split into sections, each of which is usually in the order of that
-- time: one for each rank and group. A section is bisected, and the script reports it if one turns out to be unordered.
-- KEYS: pending, delayed, leased, running, prioritized, bodies, group-ready, group-delayed, group-leased, group-running
-- ARGV: ready, delayed or reserved. Then the limit, and the time and the name after which the page begins.
-- Result: 1 if the page may lack jobs, or else 0. Then for each job: time, name, member, score, large body (or empty).
-- @include now, member, ready, groups, member-in
local state, limit, after = ARGV[1], tonumber(ARGV[2]), { time = tonumber(ARGV[3]), name = ARGV[4] }
-- A section is read whole if it is short, or if it is unordered and not long.
local SHORT, LONG = 100, 1000
-- How many neighbours of a page, and how many places of a whole section, are checked for their order.
local MARGIN, SAMPLES = 25, 4
-- The server does nothing else while a script runs, so it begins no further section after this many jobs.
local MOST_READS = 5000
local found, reads, has_gaps = {}, 0, false

local function time_of(fields)
  if state ~= 'delayed' then return math.floor((tonumber(fields[11]) or 0) * 1000 + 0.5) end
  local high, low = string.match(fields[10] or '', '^(0[0-7]%x%x%x%x)(%x%x%x%x%x%x)')
  return high and (tonumber(high, 16) * 2 ^ 24 + tonumber(low, 16)) * 1000 or 0
end

-- The index 0 is the head of `pending`, and the last value of any other key.
local function jobs_between(key, first, last)
  local is_list, jobs = key == PENDING, {}
  local values = is_list and redis.call('LRANGE', key, first, last) or redis.call('ZREVRANGE', key, first, last, 'WITHSCORES')
  for i = 1, #values, is_list and 1 or 2 do
    local member = member_in(key, values[i])
    local fields = member and read(member) or {}
    local id = fields[10] or redis.sha1hex(values[i])
    jobs[#jobs + 1] = {
      time = time_of(fields), name = '000000' .. id, id = id, member = member, ref = fields[13] or '',
      value = values[i], score = is_list and '' or values[i + 1],
    }
  end
  reads = reads + #jobs
  return jobs
end

local function job_at(key, index)
  return jobs_between(key, index, index)[1]
end

-- Returns the first index whose job is beyond some point, or else `last` + 1.
local function bisect(key, first, last, is_beyond)
  if first > last or is_beyond(job_at(key, first)) then return first end
  while first <= last do
    local middle = math.floor((first + last) / 2)
    if is_beyond(job_at(key, middle)) then last = middle - 1 else first = middle + 1 end
  end
  return first
end

local function is_ordered(jobs)
  for i = 2, #jobs do
    if jobs[i].time > jobs[i - 1].time then return false end
  end
  return true
end

local function is_newer(a, b)
  if a.time ~= b.time then return a.time > b.time end
  return a.name > b.name
end

-- The plain jobs of one push share their time, so their names count down from the last job, which workers take last.
-- Removing a job shifts those numbers. The job of the cursor is therefore looked up by its id, and if it is gone, the job
-- that has taken its number comes next.
local TOP = 999999
local function number_pending(jobs, skipped)
  local number, after_id = TOP - skipped, string.sub(after.name, 7)
  local after_name = after_id ~= '' and string.sub(after.name, 1, 6) .. string.rep('z', 40) or after.name
  for i, job in ipairs(jobs) do
    if i > 1 then number = job.time == jobs[i - 1].time and number - 1 or TOP end
    job.name = string.format('%06d', number) .. job.id
    if job.id == after_id and job.time == after.time then after_name = job.name end
  end
  return { time = after.time, name = after_name }
end

local function keep(key, jobs, skipped)
  local bound = key == PENDING and number_pending(jobs, skipped or 0) or after
  for _, job in ipairs(jobs) do
    if job.member and is_newer(bound, job) then found[#found + 1] = job end
  end
end

local function read_unordered(key, first, last)
  if first > last then return end
  if last - first < LONG then return keep(key, jobs_between(key, first, last)) end
  has_gaps = true
  keep(key, jobs_between(key, first, first + SHORT))
  keep(key, jobs_between(key, last - SHORT, last))
end

local function read_section(key, first, last)
  if last - first < SHORT then return read_unordered(key, first, last) end
  local function index_of(time) return bisect(key, first, last, function(job) return job.time <= time end) end
  local start = index_of(after.time)
  local number = key == PENDING and tonumber(string.sub(after.name, 1, 6))
  if number then start = math.min(start + TOP - number, index_of(after.time - 1)) end
  local from = math.max(first, start - MARGIN)
  local jobs, samples = jobs_between(key, from, math.min(last, start + limit + MARGIN)), {}
  for i = 0, SAMPLES do samples[i + 1] = job_at(key, first + math.floor((last - first) * i / SAMPLES)) end
  if not (is_ordered(jobs) and is_ordered(samples)) then
    if last - first < LONG then return read_unordered(key, first, last) end
    has_gaps = true
  end
  keep(key, jobs, key == PENDING and math.max(0, from - index_of(jobs[1].time)))
end

local function read_sections(key, section_of)
  local first, last = 0, redis.call('ZCARD', key) - 1
  if last < LONG then return read_unordered(key, first, last) end
  while first <= last and reads < MOST_READS do
    local section = section_of(job_at(key, first))
    local following = bisect(key, first + 1, last, function(job) return section_of(job) ~= section end)
    read_section(key, first, following - 1)
    first = following
  end
  if first <= last then has_gaps = true end
end

local function count_not_due(key)
  return redis.call('ZCOUNT', key, '(' .. ms(now), '+inf')
end

if state == 'ready' then
  read_section(PENDING, 0, redis.call('LLEN', PENDING) - 1)
  read_sections(PRIORITIZED, function(job) return math.floor(job.score / PLACES) end)
  read_sections(GROUP_READY, function(job) return string.match(job.value, '^[^\t]+\t....') end)
  for _, key in ipairs({ DELAYED, GROUP_DELAYED, LEASED, GROUP_LEASED }) do
    read_section(key, count_not_due(key), redis.call('ZCARD', key) - 1)
  end
else
  for _, key in ipairs(state == 'delayed' and { DELAYED, GROUP_DELAYED } or { LEASED, GROUP_LEASED }) do
    read_unordered(key, 0, count_not_due(key) - 1)
  end
end

table.sort(found, is_newer)
local result = { has_gaps and 1 or 0 }
for i = 1, math.min(limit, #found) do
  local job = found[i]
  local large_body = job.ref ~= '' and redis.call('HGET', BODIES, job.ref) or ''
  result[i + 1] = { job.time, job.name, job.member, job.score, large_body }
end
return result
