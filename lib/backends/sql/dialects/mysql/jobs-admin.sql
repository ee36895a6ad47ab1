-- name: queues
-- Returns the names of the queues that have jobs. The server skips from name to name in an index. A recursive query would
-- read all rows after each name.
select distinct queue from kinetis_queue_jobs order by queue;

-- name: count
-- Counts the jobs of a queue at one instant. A job that is due counts as ready, whatever its stored state.
-- Result: one row. oldest_ms is the age of the job that has been ready longest, or null.
-- If there are grouped_jobs, the other counts are wrong, and the `count` of groups must be used.
select
  ready.jobs + waiting.due as ready_jobs,
  waiting.delayed_jobs as delayed_jobs,
  waiting.reserved_jobs as reserved_jobs,
  waiting.grouped_jobs as grouped_jobs,
  (select count(*) from kinetis_queue_failed_jobs where queue = :queue) as failed_jobs,
  kinetis_now() - least(coalesce(ready.since, waiting.since), coalesce(waiting.since, ready.since)) as oldest_ms,
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused
from
  (select count(*) as jobs, min(due_at) as since from kinetis_queue_jobs where queue = :queue and state = 0) as ready,
  (
    select
      count(case when due_at <= kinetis_now() then 1 end) as due,
      min(case when due_at <= kinetis_now() then due_at end) as since,
      count(case when due_at > kinetis_now() and state = 1 then 1 end) as delayed_jobs,
      count(case when due_at > kinetis_now() and state <> 1 then 1 end) as reserved_jobs,
      count(case when due_at >= kinetis_group_ready() and state <> 1 then 1 end) as grouped_jobs
    from kinetis_queue_jobs
    where queue = :queue and state in (1, 2)
  ) as waiting;

-- name: browseReady
-- Returns a page of a queue's ready jobs, oldest first. A job that is due counts as ready.
-- The index has the jobs of one rank in order, so only a page of the usual rank is read.
select @include listedColumns, body, jobs.seq, due_at, 0 as state
from (
  select seq from (
    select seq from kinetis_queue_jobs force index (kinetis_queue_jobs_ready)
    where queue = :queue and state = 0 and `rank` = 0 and seq > :seq
    order by seq
    limit :limit
  ) as usual
  union all
  select seq from kinetis_queue_jobs force index (kinetis_queue_jobs_ready)
  where queue = :queue and state = 0 and `rank` <> 0 and seq > :seq
  union all
  select seq from kinetis_queue_jobs force index (kinetis_queue_jobs_due)
  where queue = :queue and state in (1, 2) and due_at <= kinetis_now() and seq > :seq
  order by seq
  limit :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by jobs.seq;

-- name: browseWaiting
-- Returns a page of a queue's delayed or reserved jobs that are not due yet, oldest first.
-- state: 1 (delayed) or 2 (reserved).
select @include listedColumns, body, jobs.seq, due_at, state
from (
  select seq from kinetis_queue_jobs force index (kinetis_queue_jobs_due)
  where queue = :queue and state = :state and due_at > kinetis_now() and seq > :seq
  order by seq
  limit :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by jobs.seq;

-- name: lockJobs
-- Locks the rows of these ids, and returns where they stand. Rows that another connection has locked are skipped.
-- given: a JSON list of ids. It leads the join, as in `pickHeld`.
select seq, id, queue, state, due_at, token
from json_table(:given, '$[*]' columns (wanted varchar(64) character set ascii collate ascii_bin path '$')) as given
straight_join kinetis_queue_jobs jobs force index (kinetis_queue_jobs_id) on id = given.wanted
for update /*!80001 of jobs */ skip locked;

-- name: clearReady
-- Deletes a batch of ready jobs.
delete from kinetis_queue_jobs where queue = :queue and state = 0 limit :limit;

-- name: clearDelayed
-- Deletes a batch of delayed jobs, whether they are due or not. Reserved jobs stay, even if their lease has expired.
delete from kinetis_queue_jobs where queue = :queue and state = 1 limit :limit;
