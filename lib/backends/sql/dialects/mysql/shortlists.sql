-- name: firstReady
-- Returns the first ready jobs of a queue, without a lock.
-- A variant continues after a job, within its rank.
select seq, rank from kinetis_queue_jobs force index (kinetis_queue_jobs_ready)
where queue = :queue and state = 0 /*if continued: and rank = :rank and seq > :seq */
order by rank desc, seq
limit kinetis_limit();

-- name: lastSeq
-- Returns the position of the newest job.
select seq from kinetis_queue_jobs order by seq desc limit 1;

-- name: newestRows
-- Returns the jobs of all queues after a position, and rows without `seq` for those of the given queues that have a mark.
(@include newestJobs)
union all
select null, wanted.queue, null, case when marks.queue = wanted.queue then 'paused' else 'grouped' end
from json_table(:given, '$[*]' columns (queue varchar(80) character set ascii collate ascii_bin path '$')) as wanted
join kinetis_queue_paused_queues marks on marks.queue in (wanted.queue, kinetis_override_mark(wanted.queue));

-- name: pickListed
-- Like `pickReady`, for the jobs of a list in its order. given: a JSON list of seq.
-- The subquery takes no lock, which keeps the join from locking the jobs that other workers are running.
select
  seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs jobs force index (primary) on seq = given.wanted
where
  jobs.state = 0
  and (
    select listed.state from kinetis_queue_jobs listed force index (primary)
    where
      listed.seq = given.wanted
      and not exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = listed.queue)
  ) = 0
limit :limit
for update /*!80001 of jobs */ skip locked;
