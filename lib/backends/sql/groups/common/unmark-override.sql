-- Undoes mark-override.sql.
delete from kinetis_queue_paused_queues where queue = kinetis_override_mark(:queue);
