-- It does not affect any row, but fails without the permission to find the groups that have new jobs.
select seq from kinetis_queue_group_arrivals where 1 = 0;
