-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs order by seq limit :limit;
