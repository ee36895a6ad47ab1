-- It does not affect any row, but fails without the permission to read groups.
select group_name from kinetis_queue_groups where 1 = 0;
