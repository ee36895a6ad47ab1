-- Makes a batch of each queue's jobs ready whose delay or lease has expired, oldest first. An expired lease counts as an
-- attempt. Rows that another worker has locked are skipped.
-- The limit is a subquery, which hides it from the planner. Otherwise it would read and sort all due rows when it estimates
-- that they are few.
-- An invalid counter is left as it is, so that the decoder rejects it.
-- The redundant ranges are explained in reserve.sql.
with due as materialized (
  select jobs.seq
  from unnest(:queues::text[]) as wanted (queue)
  cross join lateral (
    select seq from kinetis_queue_jobs
    where
      queue = wanted.queue and state > 0 and due_at between (select -9007199254740991) and (select kinetis_now())
      and queue between wanted.queue and wanted.queue
    order by due_at
    limit (select :limit::bigint)
    for update skip locked
  ) as jobs
)
update kinetis_queue_jobs
set
  attempts = case when state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end,
  serial = kinetis_next_serial(),
  rank = case when state = 2 then priority else rank end,
  token = null,
  state = 0
where seq = any (array(select seq from due));
