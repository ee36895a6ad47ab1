-- Returns a page of a queue's ready jobs, oldest first. A job that is due counts as ready.
-- The index has the jobs of one rank in order, so only a page of the usual rank is read.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key, body,
  seq, due_at, 0 as state
from kinetis_queue_jobs
where seq /*if sqlite: in */ /*if postgresql: = any (array */ (
  select seq from (
    select seq from (
      select seq from kinetis_queue_jobs
      where queue = :queue and state = 0 and rank between 0 and 0 and seq > :seq
      order by rank desc, seq
      limit /*if sqlite: + */ :limit
    ) as usual
    union all
    select seq from kinetis_queue_jobs where queue = :queue and state = 0 and rank > 0 and seq + 0 > :seq
    union all
    select seq from kinetis_queue_jobs where queue = :queue and state = 0 and rank < 0 and seq + 0 > :seq
    union all
    select seq from kinetis_queue_jobs
    where queue = :queue and state > 0 and due_at <= kinetis_now() and seq + 0 > :seq
  ) as by_time
  order by seq + 0
  limit /*if sqlite: + */ :limit
) /*if postgresql: ) */
order by seq;
