-- Counts the jobs of a queue at one instant. A job that is due counts as ready, whatever its stored state.
-- Result: one row. oldest_ms is the age of the job that has been ready longest, or null.
-- If there are grouped_jobs, the other counts are wrong, and the count.sql of groups must be used.
with
  clock as (select kinetis_now() as now),
  ready as (
    select count(*) as jobs, min(due_at) as since from kinetis_queue_jobs where queue = :queue and state = 0
  ),
  waiting as (
    select
      count(*) filter (where due_at <= clock.now) as due,
      min(due_at) filter (where due_at <= clock.now) as since,
      count(*) filter (where due_at > clock.now and state = 1) as delayed_jobs,
      count(*) filter (where due_at > clock.now and state <> 1) as reserved_jobs,
      count(*) filter (where due_at >= kinetis_group_ready() and state <> 1) as grouped_jobs
    from kinetis_queue_jobs, clock
    where queue = :queue and state > 0
  )
select
  ready.jobs + waiting.due as ready_jobs,
  waiting.delayed_jobs as delayed_jobs,
  waiting.reserved_jobs as reserved_jobs,
  waiting.grouped_jobs as grouped_jobs,
  (select count(*) from kinetis_queue_failed_jobs where queue = :queue) as failed_jobs,
  /*if sqlite: clock.now - min(coalesce(ready.since, waiting.since), coalesce(waiting.since, ready.since)) as oldest_ms, */
  /*if postgresql: clock.now - least(ready.since, waiting.since) as oldest_ms, */
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused
from clock, ready, waiting;
