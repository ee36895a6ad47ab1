-- It does not affect any row, but fails without the permission to wake the groups that have new jobs.
delete from kinetis_queue_group_arrivals where 1 = 0;
