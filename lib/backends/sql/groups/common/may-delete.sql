-- It does not affect any row, but fails without the permission to remove groups.
delete from kinetis_queue_groups where 1 = 0;
