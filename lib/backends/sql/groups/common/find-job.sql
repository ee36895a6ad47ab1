-- Returns one grouped job. A job that is due counts as ready.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, jobs.rank, unique_key, body,
  seq, group_name, due_at % kinetis_group_ready() as due_at,
  case when due_at % kinetis_group_ready() <= kinetis_now() then 0 else group_state end as state
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
where id = :id and queue = :queue and group_name is not null;
