-- Deletes a job that no worker has reserved.
delete from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where id = :id and queue = :queue and state <> 2;
