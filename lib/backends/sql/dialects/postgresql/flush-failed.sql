-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  /*if of queue: where queue = :queue */
  order by seq
  limit (select :limit::bigint)
  for update skip locked
));
