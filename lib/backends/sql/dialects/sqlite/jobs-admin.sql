-- name: clearReady
-- Deletes a batch of ready jobs.
delete from kinetis_queue_jobs
where seq in (select seq from kinetis_queue_jobs where queue = :queue and state = 0 limit +:limit);

-- name: clearDelayed
-- Deletes a batch of delayed jobs, whether they are due or not. Reserved jobs stay, even if their lease has expired.
delete from kinetis_queue_jobs
where seq in (select seq from kinetis_queue_jobs where queue = :queue and state > 0 and state = 1 limit +:limit);
