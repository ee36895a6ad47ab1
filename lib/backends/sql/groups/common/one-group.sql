-- Returns a row like those of largest.sql for one group, which need not exist. It counts up to `limit` jobs in each state.
-- The orders make the planner use the index.
select
  turns.full_at, turns.paused_until,
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 0 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) +
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 1 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) as waiting,
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) as running,
  (
    select jobs.due_at - kinetis_group_timed() - kinetis_now()
    from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name and group_state + 0 = 1
    limit 1
  ) as holder_retry_in_ms
from (select 1 as one) as always
left join kinetis_queue_groups turns on turns.group_name = :group and turns.queue = :queue;
