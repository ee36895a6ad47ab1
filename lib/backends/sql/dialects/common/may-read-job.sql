-- It does not affect any row, but fails without the permission to read jobs with their arguments.
select id, body from kinetis_queue_jobs where 1 = 0;
