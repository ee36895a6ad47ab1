-- name: read
-- Looks records up by name or by group, and returns a row for each query whose record does not have the known version.
-- place counts from 0. The limits force one index lookup for each query. The redundant ranges are explained in `nextDue`.
-- A range on the kind would make the primary key look as cheap for a group, and all records of that kind would be read.
select place - 1 as place, records.name, version, value, updated_at, kinetis_now() as now
from unnest((select :kind::text[]), (select :name::text[]), (select :known::text[]), (select :group::text[]))
  with ordinality as given (kind, name, known, list_group, place)
left join lateral (
  select name, version, value, updated_at from kinetis_queue_state_records
  where kind = given.kind and name = given.name and (expires_at is null or expires_at > kinetis_now())
  union all (
    select name, version, value, updated_at from kinetis_queue_state_records
    where
      given.list_group is not null and kind = given.kind and list_group = given.list_group
      and list_group between given.list_group and given.list_group
      and (expires_at is null or expires_at > kinetis_now())
    order by list_position, name
    limit 1
  )
  limit 1
) as records on true
where version is distinct from known;

-- name: listGroups
-- Returns the records of several groups, those of each group in order. As in `read`, each group is one index lookup.
-- In the application's transaction, values arrive as text.
select records.*, kinetis_now() as now
from unnest((select :texts::text[])) as given (list_group)
cross join lateral (
  select list_group, name, version, value, updated_at from kinetis_queue_state_records
  where
    kind = :kind and list_group = given.list_group
    and list_group between given.list_group and given.list_group
    and (expires_at is null or expires_at > kinetis_now())
  order by list_position, name
  limit :limit::bigint
) as records
limit :limit::bigint;

-- name: insert
-- Creates records, and fails if a row exists. It reads nothing and locks only the new rows, so it is safe in the
-- application's transaction. Result: now.
with created as (
  insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
  select
    kind, name, version, kinetis_now(), coalesce(due_at, kinetis_now() + due_in_ms),
    coalesce(expires_at, kinetis_now() + expires_in_ms), list_group, list_position, value
  from unnest(
    :kind::text[], :name::text[], :version::text[], :dueAt::bigint[], :dueInMs::bigint[], :expiresAt::bigint[],
    :expiresInMs::bigint[], :group::text[], :position::bigint[], :value::text[]
  ) as given (kind, name, version, due_at, due_in_ms, expires_at, expires_in_ms, list_group, list_position, value)
)
select kinetis_now() as now;

-- name: write
-- Applies each conditional write on its own. It locks all existing rows, and only then inserts the new ones.
-- Result: now, and the owners of the writes that were not applied, separated by commas.
with
  @include lockRecords,
  accepted as (select * from found where matches and (select count(*) from found) > 0),
  created as (@include createRecords on conflict (kind, name) do nothing returning kind, name),
  @include replaceRecords,
  @include removeRecords
select kinetis_now() as now, string_agg(owner::text, ',') as conflicts
from found
where not matches or (not has_row and is_check is null and (kind, name) not in (select * from created));

-- name: commit
-- Applies changes that share no record, job or unique key. It decides which of them fail before it writes anything.
-- If another connection then takes a name or a key, the statement fails as a duplicate, and must be sent again.
-- Only a variant removes jobs, because a producer may lack that permission. The jobs to store are given as in `insert`.
-- Another checks the marks of a job's own worker.
-- Result: a row with `now`, and rows for each change that failed. `id` is a job whose key is held.
with
  @include lockRecords,
  /*if removing:
  waiting as materialized (
    select owner, seq, state
    from unnest(
      (select :removeOwner::bigint[]), (select :removeQueue::text[]), (select :removeId::text[]), (select :removeSerial::bigint[])
    ) as given (owner, queue, id, if_serial)
    left join lateral (
      select seq, state from kinetis_queue_jobs
      where id = given.id and (queue = given.queue and serial = coalesce(if_serial, serial) and (state <> 2 or token is null)) is true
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
    /*if checking: union all
    select owner, 'conflict', null
    from unnest((select :markOwner::bigint[]), (select :markId::text[]), (select :markSerial::bigint[])) as given (owner, id, serial)
    where not exists (select from kinetis_queue_jobs jobs where jobs.id = given.id and (jobs.serial = given.serial) is true offset 0) */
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
  created as (@include createRecords returning 1),
  /*if removing:
  gone as (
    delete from kinetis_queue_jobs where seq = any (array(select seq from waiting where owner not in (select owner from failed)))
    returning 1
  ), */
  /*if storing:
  stored as (
    insert into kinetis_queue_jobs (@include newJobColumns, unique_key, stored_at, body)
    select
      id, queue, state, coalesce(kinetis_run_at(run_at), (select kinetis_now()) + delay_ms), rank, v, serial, attempts,
      deferrals, grace_rounds, lease_seconds, priority, unique_key, (select kinetis_now()), body
    from pushed where owner not in (select owner from failed)
  ), */
  @include replaceRecords,
  @include removeRecords
select *, null::bigint as now from failed
union all
-- The counts put these writes before `stored`, which runs after the main query.
select null, null, null, kinetis_now() where (select count(*) from created) /*if removing: + (select count(*) from gone) */ >= 0;

-- name: push
-- The shortcut of `commit` for uniform jobs, each with a new record that has the job's id as its name. It locks nothing first,
-- and fails as a duplicate if one of the records has a row. value: given as the bodies are. Result: now, notification.
with
  accepted as (
    select
      /*if several: unnest */ (:id::text /*if several: [] */) as name,
      /*if several: unnest((string_to_array( */ :value::text /*if several: , e'\x1e'))[2:]) */ as value,
      :kind::text as kind, :version::text as version, now as updated_at, now + :expiresInMs::bigint as expires_at,
      null::bigint as due_at, null as list_group, null::bigint as list_position, false as has_row
    from (select kinetis_now() as now, set_config('lock_timeout', :lockWaitMs::text, true) offset 0) as once
  ),
  created as (@include createRecords),
  stored as (@include storeUniformJobs)
select kinetis_now() as now, @include notifyWorkers as notification from (select :notify::text as queue) as given;

-- name: postpone
-- Moves the due time of the records that still have their versions. given: a JSON list of [name, version].
-- It skips locked rows. The limit forces one index lookup for each record.
update kinetis_queue_state_records
set due_at = kinetis_now() + :inMs::bigint
where ctid = any (array(
  select found.ctid from json_array_elements(:given::text::json) as given (entry)
  cross join lateral (
    select ctid from kinetis_queue_state_records
    where kind = :kind and name = given.entry ->> 0 and version = given.entry ->> 1
    limit 1
    for update skip locked
  ) as found
));

-- name: lease
-- Leases the records of a kind that became due first, and skips locked rows. Result: those records, in any order.
-- The limit is a subquery, which keeps the planner from sorting all due rows when it estimates that they are few.
-- The redundant ranges are explained in `nextDue`.
update kinetis_queue_state_records
set due_at = kinetis_now() + :leaseMs::bigint
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where
    kind = :kind and due_at between (select -9007199254740991) and (select kinetis_now())
    and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit (select :limit::bigint)
  for update skip locked
))
returning name, version, value, updated_at, kinetis_now() as now;

-- name: trim
-- Deletes a batch of records from the end of a group, back to a position and a name. It skips locked rows.
-- The redundant ranges are explained in `nextDue`.
delete from kinetis_queue_state_records
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where
    kind = :kind and list_group = :group and (list_position, name) >= (:position, :name)
    and list_position between (select :position::bigint) and (select 9007199254740991)
  order by list_position desc, name desc
  limit (select :limit::bigint)
  for update skip locked
));

-- name: removeExpired
-- Deletes a batch of expired records. It skips locked rows, and writes nothing if no record has expired.
delete from kinetis_queue_state_records
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where expires_at <= kinetis_now()
  order by expires_at
  limit (select :limit::bigint)
  for update skip locked
));
