-- Does the work of next.sql for one ack, one queue and one new job, as a worker with a concurrency of 1 needs it.
-- The server sets up every step of a plan for each execution, and for one job that takes longer than the work itself.
-- Result: as in next.sql.
with
  gone as (
    delete from kinetis_queue_jobs
    where seq = :seq and (token = :onlyToken) is true and (select set_config('lock_timeout', '25ms', true)) is not null
    returning seq
  ),
  taken as (
    update kinetis_queue_jobs
    set
      state = 2,
      token = :token,
      serial = kinetis_next_serial(),
      due_at = kinetis_now() + round(
        1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
      )::bigint
    where ctid = (
      select ctid from kinetis_queue_jobs as waiting
      where
        queue = (select :queue::text) and state = 0
        and queue between (select :queue) and (select :queue) and rank between (select -2147483648) and (select 2147483647)
        and not exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = :queue)
      order by rank desc, seq
      limit 1
      for update of waiting skip locked
    )
    returning
      concat_ws(',', seq, rank, v, serial, attempts, deferrals, grace_rounds, priority) as numbers,
      queue, lease_seconds, unique_key, body
  )
select * from taken
union all
select null, null, null, null, '' where not exists (select from gone);
