-- Returns a page of a queue's delayed or reserved jobs that are not due yet, oldest first.
-- state: 1 (delayed) or 2 (reserved). `+ 0` keeps the planner from walking the rows of all queues.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key, body,
  seq, due_at, state
from kinetis_queue_jobs
where seq in (
  select seq from kinetis_queue_jobs
  where
    queue = :queue and state > 0 and state = :state
    and due_at > kinetis_now() and seq + 0 > :seq
  order by seq + 0
  limit /*if sqlite: + */ :limit
)
order by seq;
