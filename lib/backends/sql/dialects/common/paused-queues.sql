-- name: pause
-- Pauses a queue for all workers.
insert into kinetis_queue_paused_queues (queue, paused_at)
values (:queue, kinetis_now())
/*if sqlite postgresql: on conflict (queue) do nothing */
/*if mysql: on duplicate key update paused_at = paused_at */;

-- name: resume
-- Resumes a paused queue.
delete from kinetis_queue_paused_queues where queue = :queue;

-- name: isPaused
-- Returns a row if the queue is paused.
select 1 as paused from kinetis_queue_paused_queues where queue = :queue;

-- name: pausedAt
-- Like `isPaused`, with the time. The role for monitoring may lack the permission for that column.
select paused_at, kinetis_now() as now from kinetis_queue_paused_queues where queue = :queue;

-- name: pausedQueues
-- Returns the paused queues, without the rows of `markOverride`.
select queue from kinetis_queue_paused_queues where queue not like '%/%';
