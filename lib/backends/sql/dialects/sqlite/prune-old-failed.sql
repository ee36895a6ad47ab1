-- Deletes a batch of failed jobs that are older than the retention.
delete from kinetis_queue_failed_jobs
where seq in (
  select seq from kinetis_queue_failed_jobs
  where failed_at < kinetis_now() - :maxAgeMs
  order by failed_at
  limit +:limit
)
returning queue;
