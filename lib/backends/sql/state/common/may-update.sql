-- It does not affect any row, but fails without the permission to change records.
update kinetis_queue_state_records set value = '' where 1 = 0;
