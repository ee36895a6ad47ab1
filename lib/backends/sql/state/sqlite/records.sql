-- name: read
-- Returns a row for each query whose record does not have the known version. A query without a name finds any record of its group.
-- given: a JSON list of [kind, name, known, place, group].
select given.value ->> 3 as place, name, version, records.value, updated_at, kinetis_now() as now
from json_each(:given) as given
left join kinetis_queue_state_records as records
  on kind = given.value ->> 0 and name = coalesce(given.value ->> 1, (
    select name from kinetis_queue_state_records indexed by kinetis_queue_state_records_list
    where kind = given.value ->> 0 and list_group = given.value ->> 4 and (expires_at is null or expires_at > kinetis_now())
    limit 1
  ))
  and (expires_at is null or expires_at > kinetis_now())
where version is not given.value ->> 2;

-- name: create
-- Creates a record, or replaces an expired one. It changes no row if the record exists.
@include insertRecord
on conflict (kind, name) do update set
  version = excluded.version, updated_at = excluded.updated_at, due_at = excluded.due_at, expires_at = excluded.expires_at,
  list_group = excluded.list_group, list_position = excluded.list_position, value = excluded.value
where expires_at <= excluded.updated_at;

-- name: insert
-- Creates records, and fails if a row exists. As one statement, it needs no savepoint in the application's transaction.
-- given: a JSON list of objects with the values of `create`.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
select
  value ->> 'kind', value ->> 'name', value ->> 'version', :now, coalesce(value ->> 'dueAt', :now + (value ->> 'dueInMs')),
  coalesce(value ->> 'expiresAt', :now + (value ->> 'expiresInMs')), value ->> 'group', value ->> 'position', value ->> 'value'
from json_each(:given);

-- name: replace
-- Replaces a record, if it has the expected version.
update kinetis_queue_state_records
set
  version = :version, updated_at = :now, due_at = coalesce(:dueAt, :now + :dueInMs),
  expires_at = coalesce(:expiresAt, :now + :expiresInMs), list_group = :group, list_position = :position, value = :value
where kind = :kind and name = :name and version = :ifVersion and (expires_at is null or expires_at > :now);

-- name: remove
-- Deletes a record, if it has the expected version.
delete from kinetis_queue_state_records
where kind = :kind and name = :name and version = :ifVersion and (expires_at is null or expires_at > :now);

-- name: lease
-- Leases the records of a kind that became due first. Result: those records, in any order.
update kinetis_queue_state_records
set due_at = kinetis_now() + :leaseMs
where rowid in (
  select rowid from kinetis_queue_state_records
  where kind = :kind and due_at <= kinetis_now() and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit :limit
)
returning name, version, value, updated_at, kinetis_now() as now;

-- name: postpone
-- Moves the due time of the records that still have their versions. given: a JSON list of [name, version].
update kinetis_queue_state_records
set due_at = kinetis_now() + :inMs
where rowid in (
  select records.rowid from json_each(:given) as given
  cross join kinetis_queue_state_records as records
    on kind = :kind and name = given.value ->> 0 and version = given.value ->> 1
);

-- name: trim
-- Deletes a batch of records from the end of a group, back to a position and a name.
delete from kinetis_queue_state_records
where rowid in (
  select rowid from kinetis_queue_state_records
  where kind = :kind and list_group = :group and (list_position, name) >= (:position, :name)
  order by list_position desc, name desc
  limit :limit
);

-- name: removeExpired
-- Deletes a batch of expired records.
delete from kinetis_queue_state_records
where rowid in (
  select rowid from kinetis_queue_state_records where expires_at <= kinetis_now() order by expires_at limit :limit
);
