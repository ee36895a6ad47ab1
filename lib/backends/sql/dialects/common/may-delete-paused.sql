-- It does not affect any row, but fails without the permission to resume queues.
delete from kinetis_queue_paused_queues where 1 = 0;
