-- It does not affect any row, but fails without the permission to delete records.
delete from kinetis_queue_state_records where 1 = 0;
