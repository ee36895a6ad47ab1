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
