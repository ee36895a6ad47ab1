-- It does not affect any row, but fails without the permission to change groups.
update kinetis_queue_groups set turn = turn where 1 = 0;
