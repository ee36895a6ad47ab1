-- Returns what a reserve must know about a queue at one instant, with the queue's own row, its stored limits and its override.
-- counts: 1 to count the reserved jobs. next_job_at: when the first delay or lease of a grouped job ends.
-- The orders make the planner use the indexes. The redundant ranges are explained in PostgreSQL's reserve.sql.
select
  kinetis_now() as now, own.due_at, own.turn, own.full_at, own.paused_until, own.last_turn, own.limits,
  saved.limits as stored_limits, saved.turn as version, saved.full_at as changed_at, saved.paused_until as expires_at,
  overrides.limits as override_limits, overrides.full_at as overridden_at,
  (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused,
  (
    select 1 from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
    where
      queue = :queue and state = 0
      /*if postgresql: and rank between (select -2147483648) and (select 2147483647) */
    order by jobs.rank desc, seq
    limit 1
  ) as plain_ready,
  (
    select 1 from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 /*if mysql: and state in (1, 2) */ and due_at <= kinetis_now()
    /*if postgresql: order by due_at */
    limit 1
  ) as plain_due,
  (
    select due_at - kinetis_group_timed()
    from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_timed()
    order by jobs.due_at
    limit 1
  ) as next_job_at,
  (select 1 from kinetis_queue_group_arrivals where queue = :queue order by seq limit 1) as has_arrivals,
  (
    select 1 from kinetis_queue_groups where queue = :queue and group_name <> '' order by due_at, turn limit 1
  ) as has_groups,
  (
    select due_at from kinetis_queue_groups where queue = :queue and due_at > kinetis_now() order by due_at limit 1
  ) as next_group_at,
  case when :counts = 1 then
    (
      select count(*) from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
      where queue = :queue and state > 0 and state = 2 and due_at < kinetis_group_ready()
    ) + (
      select count(*) from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and queue = :queue
    )
  end as running
from (select 1 as one) as always
left join kinetis_queue_groups own on own.group_name = '' and own.queue = :queue
left join kinetis_queue_groups saved on saved.group_name = :queue and saved.queue = ''
left join kinetis_queue_groups overrides on overrides.group_name = :queue and overrides.queue = 'override/';
