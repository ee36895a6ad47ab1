-- Checks, without the write lock, whether each queue has work. Result: queue, ready, due, grouped, paused (0 or 1).
-- given: the queues as JSON. grouped: a job of a group is ready or due, or the queue has an override.
-- It needs no table or column of version 3.
select
  wanted.value as queue,
  exists (select 1 from kinetis_queue_jobs where queue = wanted.value and state = 0) as ready,
  exists (
    select 1 from kinetis_queue_jobs
    where queue = wanted.value and state > 0 and due_at <= kinetis_now()
  ) as due,
  exists (
    select 1 from kinetis_queue_jobs
    where
      queue = wanted.value and state > 0 and state = 2
      and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
  ) or exists (select 1 from kinetis_queue_paused_queues marks where marks.queue = kinetis_override_mark(wanted.value)) as grouped,
  exists (select 1 from kinetis_queue_paused_queues where queue = wanted.value) as paused
from json_each(:given) as wanted
where ready or due or grouped;
