-- Checks, without a lock, whether each queue has work. Result: queue, ready, due, grouped, paused.
-- grouped: a job of a group is ready or due, or the queue has an override.
-- It needs no table or column of version 3.
-- The orders make the planner use the indexes. With `exists` alone, it would expect an early match in a table scan.
-- The redundant ranges are explained in reserve.sql.
-- The subquery hides the length of the list from the planner, which would otherwise plan again for each execution.
select
  wanted.queue,
  (
    select true from kinetis_queue_jobs jobs
    where
      jobs.queue = wanted.queue and jobs.state = 0
      and jobs.queue between wanted.queue and wanted.queue and rank between (select -2147483648) and (select 2147483647)
    order by rank desc, seq
    limit 1
  ) is not null as ready,
  (
    select true from kinetis_queue_jobs jobs
    where
      jobs.queue = wanted.queue and jobs.state > 0 and due_at between (select -9007199254740991) and (select kinetis_now())
      and jobs.queue between wanted.queue and wanted.queue
    order by due_at
    limit 1
  ) is not null as due,
  (
    select true from kinetis_queue_jobs jobs
    where
      jobs.queue = wanted.queue and jobs.state > 0 and jobs.state <> 1
      and due_at between (select kinetis_group_ready()) and (select kinetis_group_timed() + kinetis_now())
      and jobs.queue between wanted.queue and wanted.queue
    order by due_at
    limit 1
  ) is not null
  or exists (select 1 from kinetis_queue_paused_queues marks where marks.queue = kinetis_override_mark(wanted.queue)) as grouped,
  exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = wanted.queue) as paused
from unnest((select :queues::text[])) as wanted (queue);
