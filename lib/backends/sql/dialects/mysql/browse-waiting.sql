-- Returns a page of a queue's delayed or reserved jobs that are not due yet, oldest first.
-- state: 1 (delayed) or 2 (reserved).
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, `rank`, unique_key, body,
  jobs.seq, due_at, state
from (
  select seq from kinetis_queue_jobs force index (kinetis_queue_jobs_due)
  where queue = :queue and state = :state and due_at > kinetis_now() and seq > :seq
  order by seq
  limit :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by jobs.seq;
