-- Replaces the dialect's browse statements for a queue with grouped jobs. Returns a page of its jobs, oldest first.
-- state: 0 (ready), 1 (delayed) or 2 (reserved). A job that is due counts as ready.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, jobs.rank, unique_key, body,
  jobs.seq, page.due_at, page.state
from (
  select seq, due_at, state
  from (
    select seq, due_at, case when due_at <= kinetis_now() then 0 else state end as state
    from (
      select seq, due_at, state from kinetis_queue_jobs where queue = :queue and state = 0 and :state = 0
      union all
      select seq, due_at, state from kinetis_queue_jobs
      where queue = :queue and state > 0 and (state = 1 or due_at < kinetis_group_ready())
      union all
      select seq, due_at % kinetis_group_ready(), group_state from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
      where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_timed()
      union all
      select seq, due_at - kinetis_group_ready(), 0 from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
      where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_ready() and due_at < kinetis_group_timed()
        and :state = 0
    ) as stored_jobs
  ) as by_time
  where state = :state and seq + 0 > :seq
  order by seq + 0
  limit /*if sqlite: + */ :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by jobs.seq;
