-- Deletes a batch of a queue's oldest failed jobs above the maximum count.
delete from kinetis_queue_failed_jobs
where seq in (
  select seq from kinetis_queue_failed_jobs where queue = :queue order by seq desc limit +:limit offset :maxCount
)
returning queue;
