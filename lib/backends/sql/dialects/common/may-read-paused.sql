-- It does not affect any row, but fails without the permission to see which queues are paused.
select queue from kinetis_queue_paused_queues where 1 = 0;
