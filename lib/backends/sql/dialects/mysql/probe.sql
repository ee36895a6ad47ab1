-- Checks, without a lock, whether each queue has work. Result: queue, ready, due, grouped, paused.
-- given: the queues as JSON. grouped: a job of a group is ready or due, or the queue has an override.
-- It needs no table or column of version 3.
-- `due` and `grouped` each find the jobs of at most one queue, although they may apply to more. A subquery for each queue could
-- not use a range of the index, and would read all delayed jobs.
select
  wanted.queue,
  (
    select 1 from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_ready)
    where jobs.queue = wanted.queue and state = 0
    limit 1
  ) as ready,
  wanted.queue = (
    select jobs.queue from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_due)
    where jobs.queue in (:queues) and state in (1, 2) and due_at <= kinetis_now()
    limit 1
  ) as due,
  wanted.queue = (
    select jobs.queue from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_due)
    where
      jobs.queue in (:queues) and state = 2
      and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
    limit 1
  ) or (select 1 from kinetis_queue_paused_queues marks where marks.queue = kinetis_override_mark(wanted.queue)) as grouped,
  (select 1 from kinetis_queue_paused_queues paused where paused.queue = wanted.queue) as paused
from json_table(:given, '$[*]' columns (queue varchar(80) character set ascii collate ascii_bin path '$')) as wanted;
