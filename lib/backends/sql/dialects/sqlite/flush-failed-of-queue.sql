-- Deletes a batch of a queue's failed jobs.
delete from kinetis_queue_failed_jobs
where seq in (select seq from kinetis_queue_failed_jobs where queue = :queue order by seq limit +:limit);
