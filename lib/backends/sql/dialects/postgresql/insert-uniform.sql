-- Stores jobs that differ only in id and body, in the order of the lists. None has a unique key, so all are stored and no
-- ids are returned. The workers of the queues in `notify` are notified at the commit.
-- state: 0 (ready) or 1 (delayed). body: the bodies, with a record separator (U+001E) before each.
-- No notification is sent while the server's notification queue is nearly full, because it would fail the commit.
with
  stored as (
    insert into kinetis_queue_jobs (
      id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, stored_at, body
    )
    select
      unnest(:id::text[]), :queue::text, :state::smallint, clock.now + :delayMs::bigint, :rank::integer, :v::bigint,
      :serial::bigint, :attempts::bigint, :deferrals::bigint, :graceRounds::bigint, :leaseSeconds::double precision,
      :priority::integer, clock.now, unnest((string_to_array(:body, e'\x1e'))[2:])
    from (select kinetis_now() as now offset 0) as clock
  ),
  notified as materialized (
    select case when pg_notification_queue_usage() < 0.9 then pg_notify(:channel, queue) end
    from unnest(:notify::text[]) as given (queue)
  )
select count(*) as notified from notified;
