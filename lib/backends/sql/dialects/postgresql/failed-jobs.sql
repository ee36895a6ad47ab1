-- name: flushFailed
-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  /*if of queue: where queue = :queue */
  order by seq
  limit (select :limit::bigint)
  for update skip locked
));

-- name: pruneOldFailed
-- Deletes a batch of failed jobs that are older than the retention.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  where failed_at < kinetis_now() - :maxAgeMs::bigint
  order by failed_at
  limit :limit
  for update skip locked
))
returning queue;

-- name: pruneManyFailed
-- Deletes a batch of a queue's oldest failed jobs above the maximum count. The queue is a range and part of the order, and the
-- limits are subqueries, so that the planner uses the queue's index instead of scanning all failed jobs.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  where queue >= :queue and queue <= :queue
  order by queue desc, seq desc
  limit (select :limit::bigint) offset (select :maxCount::bigint)
  for update skip locked
))
returning queue;
