-- Applies changes that share no record, job or unique key. It decides which of them fail before it writes anything.
-- If another connection then takes a name or a key, the statement fails as a duplicate, and must be sent again.
-- Only a variant removes jobs, because a producer may lack that permission. The jobs to store are given as in insert.sql.
-- Result: a row with `now`, and rows for each change that failed. `id` is a job whose key is held.
with
  @include lock-records,
  /*if removing:
  waiting as materialized (
    select owner, seq, state
    from unnest((select :removeOwner::bigint[]), (select :removeQueue::text[]), (select :removeId::text[])) as given (owner, queue, id)
    left join lateral (
      select seq, state from kinetis_queue_jobs
      where id = given.id and (queue = given.queue and (state <> 2 or token is null)) is true
      for update
    ) as jobs on true
  ), */
  /*if storing:
  pushed as (
    select * from unnest(
      (select :jobOwner::bigint[]), (select :id::text[]), (select :queue::text[]), (select :state::smallint[]),
      (select :delayMs::bigint[]), (select :rank::integer[]), (select :v::bigint[]), (select :serial::bigint[]),
      (select :attempts::bigint[]), (select :deferrals::bigint[]), (select :graceRounds::bigint[]),
      (select :leaseSeconds::double precision[]), (select :priority::integer[]), (select :uniqueKey::text[]),
      (select (string_to_array(:body, e'\x1e'))[2:]), (select :runAt::bigint[])
    ) as given (
      owner, id, queue, state, delay_ms, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
      body, run_at
    )
  ), */
  failed as materialized (
    select owner, 'conflict' as status, null as id from found where not matches
    /*if removing: union all
    select owner, case when state = 2 then 'unsupported' else 'conflict' end, null from waiting where coalesce(state, 2) = 2 */
    /*if storing: union all
    select owner, 'conflict', id from pushed
    where unique_key is not null and (
      select true from kinetis_queue_jobs as holder
      where queue = pushed.queue and unique_key = pushed.unique_key */
        /*if storing removing: and (pushed.owner, holder.seq) not in (select owner, seq from waiting where seq is not null) */
    /*if storing: ) */
  ),
  accepted as (select * from found where owner not in (select owner from failed)),
  created as (@include create-records returning 1),
  /*if removing:
  gone as (
    delete from kinetis_queue_jobs where seq = any (array(select seq from waiting where owner not in (select owner from failed)))
    returning 1
  ), */
  /*if storing:
  stored as (
    insert into kinetis_queue_jobs (
      id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, stored_at, body
    )
    select
      id, queue, state, coalesce(kinetis_run_at(run_at), (select kinetis_now()) + delay_ms), rank, v, serial, attempts,
      deferrals, grace_rounds, lease_seconds, priority, unique_key, (select kinetis_now()), body
    from pushed where owner not in (select owner from failed)
  ), */
  @include replace-records,
  @include remove-records
select *, null::bigint as now from failed
union all
-- The counts put these writes before `stored`, which runs after the main query.
select null, null, null, kinetis_now() where (select count(*) from created) /*if removing: + (select count(*) from gone) */ >= 0;
