-- Resumes a paused queue.
delete from kinetis_queue_paused_queues where queue = :queue;
