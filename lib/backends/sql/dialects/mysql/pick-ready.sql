-- Locks and returns the first ready jobs of a queue that is not paused. Rows that another worker has locked are skipped.
-- earlier: queues that come first. It returns nothing if one of them has a ready job. That subquery locks no row.
-- A range on rank or seq would be faster, but on MariaDB it also locks the next row, which may be a running job.
select
  seq, queue, id, `rank`, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from kinetis_queue_jobs force index (kinetis_queue_jobs_ready)
where
  queue = :queue and state = 0
  and not exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = :queue)
  and (
    select 1 from kinetis_queue_jobs earlier force index (kinetis_queue_jobs_ready)
    where earlier.queue in (:earlier) and earlier.state = 0
    limit 1
  ) is null
order by `rank` desc, seq
limit :limit
for update skip locked;
