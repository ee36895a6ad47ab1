-- Returns a row if the queue is paused.
select 1 as paused from kinetis_queue_paused_queues where queue = :queue;
