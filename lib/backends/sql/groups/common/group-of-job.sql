-- Returns the group of one job.
select group_name from kinetis_queue_jobs where seq = :seq and id = :id;
