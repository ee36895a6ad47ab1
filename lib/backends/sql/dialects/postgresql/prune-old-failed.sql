-- Deletes a batch of failed jobs that are older than the retention.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  where failed_at < kinetis_now() - :maxAgeMs::bigint
  order by failed_at
  limit :limit
  for update skip locked
))
returning queue;
