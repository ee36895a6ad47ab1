-- Returns a page of a queue's ready jobs, oldest first. A job that is due counts as ready.
-- The index has the jobs of one rank in order, so only a page of the usual rank is read.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, `rank`, unique_key, body,
  jobs.seq, due_at, 0 as state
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
