-- Deletes a grouped job that no worker has reserved.
delete from kinetis_queue_jobs where seq = :seq and id = :id and group_state <> 2;
