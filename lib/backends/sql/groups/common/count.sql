-- Replaces the dialect's count.sql for a queue with grouped jobs. A job that is due counts as ready.
select
  count(case when state = 0 or due_at <= kinetis_now() then 1 end) as ready_jobs,
  count(case when state = 1 and due_at > kinetis_now() then 1 end) as delayed_jobs,
  count(case when state = 2 and due_at > kinetis_now() then 1 end) as reserved_jobs,
  (select count(*) from kinetis_queue_failed_jobs where queue = :queue) as failed_jobs,
  kinetis_now() - min(case when state = 0 or due_at <= kinetis_now() then due_at end) as oldest_ms,
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused
from (
  select state, due_at from kinetis_queue_jobs where queue = :queue and state = 0
  union all
  select state, due_at from kinetis_queue_jobs
  where queue = :queue and state > 0 and (state = 1 or due_at < kinetis_group_ready())
  union all
  select group_state, due_at % kinetis_group_ready() from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_timed()
  union all
  select 0, due_at - kinetis_group_ready() from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_ready() and due_at < kinetis_group_timed()
) as jobs;
