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
