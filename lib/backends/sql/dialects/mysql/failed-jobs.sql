-- name: failedQueues
-- Returns the names of the queues that have failed jobs. The server skips from name to name in an index.
select distinct queue from kinetis_queue_failed_jobs;

-- name: lockFailed
-- Locks and returns the failed jobs that still exist. given: a JSON list of seq.
select @include lockedFailedColumns
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_failed_jobs failed force index (primary) on seq = given.wanted
for update /*!80001 of failed */;

-- name: retryFailed
-- Puts failed jobs back on their queues, oldest first.
-- Fails with 1062 if a unique key is held. given: a JSON list of seq.
/*M! set statement innodb_lock_wait_timeout = 0 for */
@include requeueFailed
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_failed_jobs force index (primary) on seq = given.wanted
order by seq;

-- name: removeFailed
-- Deletes failed jobs by primary key. given: a JSON list of seq.
delete kinetis_queue_failed_jobs
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_failed_jobs force index (primary) on seq = given.wanted;

-- name: flushFailed
-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs /*if of queue: where queue = :queue */ order by seq limit :limit;

-- name: pickOldFailed
-- Reads a batch of a queue's oldest failed jobs, and returns those that are older than the retention. Rows that another worker
-- has locked are skipped.
select seq
from (
  select seq as wanted from kinetis_queue_failed_jobs force index (kinetis_queue_failed_jobs_queue)
  where queue = :queue order by seq limit :limit
) as oldest
straight_join kinetis_queue_failed_jobs failed force index (primary) on seq = oldest.wanted
where failed_at < kinetis_now() - :maxAgeMs
for update /*!80001 of failed */ skip locked;

-- name: pickManyFailed
-- Returns a batch of a queue's failed jobs up to a position. Rows that another worker has locked are skipped.
select seq from kinetis_queue_failed_jobs
where queue = :queue and seq <= :seq
order by seq
limit :limit
for update skip locked;
