-- Deletes a job that no worker has reserved.
delete from kinetis_queue_jobs where id = :id and queue = :queue and state <> 2;
