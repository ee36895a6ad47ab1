-- Returns the names of the queues that have failed jobs, with one index lookup for each name.
with recursive found (queue) as (
  select min(queue) from kinetis_queue_failed_jobs
  union all
  select (select min(failed.queue) from kinetis_queue_failed_jobs failed where failed.queue > found.queue)
  from found where found.queue is not null
)
select queue from found where queue is not null;
