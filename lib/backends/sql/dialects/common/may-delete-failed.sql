-- It does not affect any row, but fails without the permission to retry or delete failed jobs.
delete from kinetis_queue_failed_jobs where 1 = 0;
