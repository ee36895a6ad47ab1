-- It does not affect any row, but fails without the permission to settle jobs.
delete from kinetis_queue_jobs where 1 = 0;
