-- Returns the rows of one job, also of a grouped one. It needs no column of version 3.
-- SQLite would scan the table if it was nearly empty at the last `analyze`.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key, jobs.body,
  seq, due_at, state, token, kinetis_now() as now
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where id = :id and queue = :queue;
