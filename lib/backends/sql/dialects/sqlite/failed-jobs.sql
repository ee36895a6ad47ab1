-- name: flushFailed
-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs
where seq in (select seq from kinetis_queue_failed_jobs /*if of queue: where queue = :queue */ order by seq limit +:limit);

-- name: pruneOldFailed
-- Reads a batch of a queue's oldest failed jobs, and deletes those that are older than the retention.
delete from kinetis_queue_failed_jobs
where seq in (select seq from kinetis_queue_failed_jobs where queue = :queue order by seq limit +:limit)
  and +failed_at < kinetis_now() - :maxAgeMs;

-- name: pruneManyFailed
-- Deletes a batch of a queue's failed jobs up to a position. After a flush, SQLite gives the same positions to new failures.
delete from kinetis_queue_failed_jobs
where seq in (
  select seq from kinetis_queue_failed_jobs where queue = :queue and seq <= :seq order by seq limit +:limit
) and +failed_at <= :countedAt;
