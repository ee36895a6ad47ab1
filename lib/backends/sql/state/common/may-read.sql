-- It returns no row, but fails without the table or the permission to read it.
select value from kinetis_queue_state_records where 1 = 0;
