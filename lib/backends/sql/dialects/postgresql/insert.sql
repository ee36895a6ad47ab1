-- Stores jobs in the order of the lists, and skips a job whose unique key is held in its queue. The workers of the queues in
-- `notify` are notified at the commit, if any job was stored. state: 0 (ready) or 1 (delayed).
-- body: the bodies, with a record separator (U+001E) before each. An array literal would have to escape every quote.
-- No notification is sent while the server's notification queue is nearly full, because it would fail the commit.
-- lockWaitMs: the longest wait for a key that an open transaction holds, unless the session has a shorter lock_timeout.
-- The setting is restored afterwards, because the statement may run in the caller's transaction.
-- Result: the ids of the jobs that were stored, and one null.
with
  limited as materialized (
    select previous, set_config('lock_timeout', least(:lockWaitMs::integer, nullif(previous_ms, 0))::text, true)
    from (
      select
        current_setting('lock_timeout') as previous,
        (extract(epoch from current_setting('lock_timeout')::interval) * 1000)::integer as previous_ms
      offset 0
    ) as setting
  ),
  stored as (
    insert into kinetis_queue_jobs (
      id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
      stored_at, body /*if grouped: , group_name, group_state */
    )
    select
      id, queue, state, /*if timed: coalesce(kinetis_run_at(run_at), */ kinetis_now() + delay_ms /*if timed: ) */,
      rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds,
      priority, unique_key, kinetis_now(), body /*if grouped: , group_name, group_state */
    from unnest(
      :id::text[], :queue::text[], :state::smallint[], :delayMs::bigint[], :rank::integer[], :v::bigint[],
      :serial::bigint[], :attempts::bigint[], :deferrals::bigint[], :graceRounds::bigint[],
      :leaseSeconds::double precision[], :priority::integer[], :uniqueKey::text[], /*if timed: :runAt::bigint[], */
      (string_to_array(:body, e'\x1e'))[2:] /*if grouped: , :groupName::text[], :groupState::smallint[] */
    ) with ordinality as given (
      id, queue, state, delay_ms, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority,
      unique_key, /*if timed: run_at, */ body /*if grouped: , group_name, group_state */, place
    )
    where exists (select from limited)
    order by place
    on conflict (queue, unique_key) where unique_key is not null do nothing
    returning id
  ),
  notified as materialized (
    select case when pg_notification_queue_usage() < 0.9 then pg_notify(:channel, queue) end
    from unnest(:notify::text[]) as given (queue)
  ),
  restored as materialized (
    select set_config('lock_timeout', previous, true) from limited, (select count(*) from stored) as finished
  )
select id, (select count(*) from notified) as notified from stored
union all
select null, null from restored;
