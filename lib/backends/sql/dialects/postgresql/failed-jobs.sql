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
-- Reads a batch of a queue's oldest failed jobs, and deletes those that are older than the retention.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  where failed_at + 0 < kinetis_now() - :maxAgeMs::bigint and @include isAmongOldestFailed
  for update skip locked
));

-- name: pruneManyFailed
-- Deletes a batch of a queue's failed jobs up to a position. The position would not end a scan of the queue's index entries, so it
-- only filters the oldest jobs.
delete from kinetis_queue_failed_jobs
where seq = any (array(
  select seq from kinetis_queue_failed_jobs
  where seq + 0 <= :seq::bigint and @include isAmongOldestFailed
  for update skip locked
));

-- name: retryOneFailed
-- Does the work of lockFailed, retryFailed and removeFailed for one job. A null serial matches any.
-- It only reports a failed row of the inbox, or a job that may have a group, as is_left.
-- Result: queue and is_retried, which is false if the job's unique key is held. There is no row if the job is missing.
with
  failed as materialized (
    select
      seq, id, queue, v, serial, lease_seconds, priority, unique_key, body,
      @include isFailedInboxRow or @include mayHaveGroup as is_left
    from kinetis_queue_failed_jobs
    where id = :id and (:serial::bigint is null or serial = :serial::bigint) for update
  ),
  stored as (
    @include requeueFailed
    from failed
    where not is_left and (select set_config('lock_timeout', '25ms', true)) is not null
    on conflict (queue, unique_key) where unique_key is not null do nothing
    returning queue
  ),
  gone as (
    delete from kinetis_queue_failed_jobs where seq = (select seq from failed) and exists (select 1 from stored)
  )
select queue, is_left, exists (select 1 from stored) as is_retried from failed;
