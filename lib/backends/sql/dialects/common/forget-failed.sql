-- Deletes a failed job by its id.
delete from kinetis_queue_failed_jobs where id = :id;
