-- name: firstReady
-- Returns the first ready jobs of a queue, without a lock. The redundant ranges are explained in `reserve`.
-- A variant continues after a job, within its rank.
select seq, rank from kinetis_queue_jobs
where
  queue = (select :queue::text) and state = 0
  and queue between (select :queue) and (select :queue) and rank between (select -2147483648) and (select 2147483647)
  /*if continued: and rank between (select :rank::integer) and (select :rank) and seq > (select :seq::bigint) */
order by rank desc, seq
limit kinetis_limit();

-- name: lastSeq
-- Returns the position of the newest job. After a vacuum has recorded the table as empty, this statement and the next sort
-- their whole range, which is the rows that the worker has not seen yet.
select seq from kinetis_queue_jobs
where seq between (select :after::bigint + 1) and (select 9007199254740991)
order by seq desc
limit 1;

-- name: newestRows
-- Returns the jobs of all queues after a position, and rows without `seq` for those of the given queues that have a mark.
(@include newestJobs)
union all
select null, wanted.queue, null, case when marks.queue = wanted.queue then 'paused' else 'grouped' end
from unnest((select :queues::text[])) as wanted (queue)
join kinetis_queue_paused_queues marks on marks.queue in (wanted.queue, kinetis_override_mark(wanted.queue));
