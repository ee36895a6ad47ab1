-- Leases the first ready jobs of the queues that are not paused, queue by queue in the order of the list.
-- Rows that another worker has locked are skipped.
-- `rank` is kept until the job is requeued, so that the batch can be sorted. It has no further effect.
-- The two ranges exclude nothing. After a vacuum under an old snapshot has recorded the table as empty but large, they
-- keep the ordered index scan cheaper for the planner than reading and sorting the whole queue.
-- leaseSeconds: the lease of a job that has none of its own. Result: the leased rows, in any order.
-- The integers share the column `numbers`, because each column of a row costs both the server and the driver time.
with picked as materialized (
  select jobs.seq
  from unnest(:queues::text[]) as wanted (queue)
  cross join lateral (
    select seq from kinetis_queue_jobs as waiting
    where
      queue = wanted.queue and state = 0
      and queue between wanted.queue and wanted.queue and rank between (select -2147483648) and (select 2147483647)
      and not exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = wanted.queue)
    order by rank desc, seq
    limit :limit
    for update of waiting skip locked
  ) as jobs
  limit :limit
)
update kinetis_queue_jobs
set
  state = 2,
  token = :token,
  serial = kinetis_next_serial(),
  due_at = (select kinetis_now()) + round(
    1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
  )::bigint
where seq = any (array(select seq from picked))
returning
  concat_ws(',', seq, rank, v, serial, attempts, deferrals, grace_rounds, priority) as numbers,
  queue, lease_seconds, unique_key, body;
