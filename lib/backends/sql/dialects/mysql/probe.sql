-- Checks, without a lock, whether a queue has work. Result: ready, due, grouped, paused.
-- grouped: a job of a group is ready or due. It needs no column of version 3.
select
  exists (select 1 from kinetis_queue_jobs where queue = :queue and state = 0) as ready,
  exists (select 1 from kinetis_queue_jobs where queue = :queue and state in (1, 2) and due_at <= kinetis_now()) as due,
  exists (
    select 1 from kinetis_queue_jobs force index (kinetis_queue_jobs_due)
    where queue = :queue and state = 2 and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
  ) as grouped,
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused;
