-- Deletes a batch of ready jobs. The order makes the planner use the index.
-- The redundant ranges are explained in reserve.sql.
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
