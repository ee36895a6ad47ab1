-- Deletes a job, if its lease still holds.
delete from kinetis_queue_jobs where seq = :seq and token = :token;
