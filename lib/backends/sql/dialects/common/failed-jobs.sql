-- name: failedQueues
-- Returns the names of the queues that have failed jobs, with one index lookup for each name.
with recursive found (queue) as (
  select min(queue) from kinetis_queue_failed_jobs
  union all
  select (select min(failed.queue) from kinetis_queue_failed_jobs failed where failed.queue > found.queue)
  from found where found.queue is not null
)
select queue from found where queue is not null;

-- name: findFailed
-- Returns the failed jobs that have these ids.
select @include failedColumns from kinetis_queue_failed_jobs
where kinetis_is_given(id);

-- name: listFailed
-- Returns a page of failed jobs, newest first unless it is reversed.
select @include failedColumns from kinetis_queue_failed_jobs
where /*if of queue: queue = :queue and */ seq < :seq
order by /*if reversed: seq, */ seq desc
limit kinetis_limit() /*if sliced: offset :offset */;

-- name: newestFailed
-- Returns a page of a queue's failed jobs, newest first. It never reads those of other queues, as `failedEnds` explains.
select @include failedColumns from kinetis_queue_failed_jobs /*if mysql: force index (kinetis_queue_failed_jobs_queue) */
where /*if postgresql: queue >= :queue and (queue, seq) < (:queue, :seq) */ /*if sqlite mysql: queue = :queue and seq < :seq */
order by /*if postgresql: queue desc, */ seq desc
limit kinetis_limit();

-- name: lastFailed
-- Returns the position of the newest failed job, or null.
select max(seq) as seq from kinetis_queue_failed_jobs;

-- name: failedEnds
-- Returns the first and last position of a queue's failed jobs, and the age of the oldest failed job of any queue.
-- On PostgreSQL the queue is a range, so that the planner uses the queue's index instead of scanning all failed jobs.
select
  (
    select seq from kinetis_queue_failed_jobs /*if mysql: force index (kinetis_queue_failed_jobs_queue) */
    where /*if postgresql: queue >= :queue and queue <= :queue */ /*if sqlite mysql: queue = :queue */
    order by queue, seq limit 1
  ) as first_seq,
  (
    select seq from kinetis_queue_failed_jobs /*if mysql: force index (kinetis_queue_failed_jobs_queue) */
    where /*if postgresql: queue >= :queue and queue <= :queue */ /*if sqlite mysql: queue = :queue */
    order by queue desc, seq desc limit 1
  ) as last_seq,
  kinetis_now() - (select min(failed_at) from kinetis_queue_failed_jobs) as oldest_ms;

-- name: newestExcess
-- Returns the newest of a queue's failed jobs that exceed the maximum count. It reads the index entries of all that are kept.
select seq, (select kinetis_now()) as now
from kinetis_queue_failed_jobs /*if mysql: force index (kinetis_queue_failed_jobs_queue) */
where /*if postgresql: queue >= :queue and queue <= :queue */ /*if sqlite mysql: queue = :queue */
order by queue desc, seq desc
limit 1 offset /*if postgresql: (select :offset::bigint) */ /*if sqlite mysql: :offset */;

-- name: oldestFailed
-- Returns the oldest failed jobs in a range of positions.
select seq, failed_at from kinetis_queue_failed_jobs
where /*if of queue: queue = :queue and */ seq > :after and seq <= :last
order by seq
limit kinetis_limit();

-- name: lockFailed
-- Locks and returns the failed jobs that still exist. On SQLite, the transaction already has the only write lock.
select @include lockedFailedColumns from kinetis_queue_failed_jobs
where kinetis_seq_is_given() /*if postgresql: order by seq for update */;

-- name: retryFailed
-- Puts failed jobs back on their queues, oldest first.
-- A job whose unique key is held is left out. Result: queue and unique_key of the jobs that were stored.
-- PostgreSQL gives up quickly on a key that an open transaction holds, so that the connection is free until the next try.
@include requeueFailed
from kinetis_queue_failed_jobs
where kinetis_seq_is_given() /*if postgresql: and (select set_config('lock_timeout', '25ms', true)) is not null */
order by seq
on conflict (queue, unique_key) where unique_key is not null do nothing
returning queue, unique_key;

-- name: removeFailed
-- Deletes failed jobs by position.
delete from kinetis_queue_failed_jobs where kinetis_seq_is_given();

-- name: forgetFailed
-- Deletes a failed job by its id.
delete from kinetis_queue_failed_jobs where id = :id;
