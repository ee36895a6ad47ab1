-- name: clearReady
-- Deletes a batch of ready jobs. The order makes the planner use the index.
-- The redundant ranges are explained in `reserve`.
delete from kinetis_queue_jobs
where seq = any (array(
  select seq from kinetis_queue_jobs
  where
    queue = :queue and state = 0
    and queue between (select :queue) and (select :queue) and rank between (select -2147483648) and (select 2147483647)
  order by rank desc, seq
  limit (select :limit::bigint)
  for update skip locked
));

-- name: clearDelayed
-- Deletes a batch of delayed jobs, whether they are due or not. Reserved jobs stay, even if their lease has expired.
-- The order makes the planner use the index. Without statistics, it would assume that `state = 1` is rare.
-- The redundant ranges are explained in `reserve`.
delete from kinetis_queue_jobs
where seq = any (array(
  select seq from kinetis_queue_jobs
  where
    queue = :queue and state > 0 and state <> 2
    and queue between (select :queue) and (select :queue)
    and due_at between (select -9007199254740991) and (select 9223372036854775807)
  order by due_at
  limit (select :limit::bigint)
  for update skip locked
));

-- name: findByKeys
-- Like `findJob`, for the jobs that hold unique keys. The offset forces one index lookup for each key.
-- With `= any`, stale statistics can make the planner read all keys of the queue.
select jobs.*, kinetis_now() as now
from unnest((select :texts::text[])) as given (wanted)
cross join lateral (
  select @include listedColumns, body, seq, due_at, state, token
  from kinetis_queue_jobs where queue = :queue and unique_key = given.wanted
  offset 0
) as jobs;
