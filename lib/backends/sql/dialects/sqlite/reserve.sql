-- Leases the first ready jobs of a queue that is not paused.
-- `rank` is kept until the job is requeued, so that the batch can be sorted. It has no further effect.
-- The limit has a plus, here and elsewhere, because SQLite recompiles a statement whenever a bare limit is bound.
-- leaseSeconds: the lease of a job that has none of its own. Result: the leased rows, in any order.
update kinetis_queue_jobs
set
  state = 2,
  token = :token,
  serial = kinetis_next_serial(),
  due_at = kinetis_now() + cast(
    round(
      1000 * iif(typeof(lease_seconds) in ('integer', 'real') and lease_seconds > 0, lease_seconds, :leaseSeconds)
    ) as integer
  )
where seq in (
  select seq from kinetis_queue_jobs
  where queue = :queue and state = 0 and not exists (select 1 from kinetis_queue_paused_queues where queue = :queue)
  order by rank desc, seq
  limit +:limit
)
returning
  seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body;
