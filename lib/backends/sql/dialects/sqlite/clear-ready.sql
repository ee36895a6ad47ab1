-- Deletes a batch of ready jobs.
delete from kinetis_queue_jobs
where seq in (select seq from kinetis_queue_jobs where queue = :queue and state = 0 limit +:limit);
