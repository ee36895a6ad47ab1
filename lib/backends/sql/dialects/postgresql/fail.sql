-- Moves jobs to the failed jobs, if their leases still hold. A job whose id is already there gets a
-- new id. Only rows that another program wrote can share an id.
-- `offset 0` keeps the planner from hashing all failed jobs when it estimates that there are none.
-- Result: seq and token of the jobs that were moved.
with
  given as (
    select * from unnest(
      :seq::bigint[], :token::text[], :cause::text[], :error::text[], :message::text[], :stack::text[]
    ) as given (seq, token, cause, error, message, stack)
  ),
  gone as (
    delete from kinetis_queue_jobs as jobs
    using given
    where
      jobs.seq = any (:seq::bigint[]) and jobs.seq = given.seq and jobs.token = given.token
      and (select set_config('lock_timeout', '25ms', true)) is not null
    returning jobs.*, given.cause, given.error, given.message, given.stack
  ),
  kept as (
    insert into kinetis_queue_failed_jobs (
      id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, cause, error,
      message, stack, failed_at
    )
    select
      case
        when
          id = ''
          or exists (select 1 from kinetis_queue_failed_jobs failed where failed.id = gone.id offset 0)
          or exists (select 1 from gone as twin where twin.id = gone.id and twin.seq < gone.seq)
        then replace(gen_random_uuid()::text, '-', '')
        else id
      end,
      queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, cause, error,
      message, stack, kinetis_now()
    from gone
    order by seq
  )
select seq, token from gone;
