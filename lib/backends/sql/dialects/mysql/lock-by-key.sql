-- Like find-by-key.sql, in the application's transaction. The lock makes it read the latest row instead of the snapshot.
-- Some clients cannot read a binary collation as text, and the session's character set may lack characters of the body.
-- The outer select takes the limit that mysql-session.ts appends.
select * from (
  select
    convert(id using utf8mb4) as id, convert(queue using utf8mb4) as queue, v, serial, attempts, deferrals, grace_rounds,
    lease_seconds, priority, rank, convert(unique_key using utf8mb4) as unique_key, hex(jobs.body) as hex_body,
    seq, due_at, state, convert(token using utf8mb4) as token, kinetis_now() as now
  from kinetis_queue_jobs jobs force index (kinetis_queue_jobs_unique)
  where jobs.queue = :queue and jobs.unique_key = :uniqueKey
  lock in share mode
) as holder;
