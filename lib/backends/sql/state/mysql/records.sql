-- name: read
-- Returns a row for each query whose record does not have the known version. A query without a name finds any record of its group.
-- given: a JSON list of [kind, name, known, place, group].
-- MariaDB caches the subquery by kind and group, so those are binary. It would otherwise ignore their case.
select place, records.name, version, value, updated_at, kinetis_now() as now
from json_table(:given, '$[*]' columns (
  kind varbinary(100) path '$[0]',
  name varchar(200) character set ascii path '$[1]',
  known varchar(32) character set ascii path '$[2]',
  place integer path '$[3]',
  list_group varbinary(200) path '$[4]'
)) as given
left join kinetis_queue_state_records as records force index (primary)
  on records.kind = given.kind and records.name = coalesce(cast(given.name as binary), (
    select listed.name from kinetis_queue_state_records as listed force index (kinetis_queue_state_records_list)
    where
      listed.kind = given.kind and listed.list_group = given.list_group
      and (listed.expires_at is null or listed.expires_at > kinetis_now())
    limit 1
  ))
  and (expires_at is null or expires_at > kinetis_now())
where not (version <=> cast(known as binary));

-- name: lock
-- Locks rows in the order of the list, by primary key. given: a JSON list of [kind, name].
-- Result: a row for each entry, whose version is null if the record has no row. place counts from 1.
-- MySQL's `nowait` does not apply to a lock on the table, so the hint limits that wait.
select /*+ SET_VAR(lock_wait_timeout = 1) */ place, version, updated_at, due_at, expires_at, kinetis_now() as now
from json_table(:given, '$[*]' columns (
  place for ordinality,
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]'
)) as given
left join kinetis_queue_state_records as records force index (primary)
  on records.kind = cast(given.kind as binary) and records.name = cast(given.name as binary)
for update /*!80001 of records */;

-- name: occupy
-- Locks records in the order of the list, including absent ones, for which it inserts an expired row.
-- The list of values is repeated for each record.
insert into kinetis_queue_state_records (kind, name, version, updated_at, expires_at, value)
values (:kind, :name, '', 0, 0, '')
on duplicate key update updated_at = updated_at;

-- name: insert
-- Creates a record, and fails if its row exists. It reads nothing and locks only the new row, so it is safe in the
-- application's transaction. The list of values is repeated for each record.
@include insertRecord;

-- name: replace
-- Replaces records whose rows are locked. The list of values is repeated for each record.
@include insertRecord
on duplicate key update
  version = values(version), updated_at = values(updated_at), due_at = values(due_at), expires_at = values(expires_at),
  list_group = values(list_group), list_position = values(list_position), value = values(value);

-- name: remove
-- Deletes records whose rows are locked. given: a JSON list of [kind, name].
-- The application's session may have the character set binary, which MySQL does not accept for JSON.
delete kinetis_queue_state_records
from json_table(convert(:given using utf8mb4), _utf8mb4'$[*]' columns (
  kind varchar(100) character set ascii path _utf8mb4'$[0]',
  name varchar(200) character set ascii path _utf8mb4'$[1]'
)) as given
straight_join kinetis_queue_state_records force index (primary)
  on kinetis_queue_state_records.kind = cast(given.kind as binary)
  and kinetis_queue_state_records.name = cast(given.name as binary);

-- name: findDue
-- Returns the records of a kind that became due first, without a lock.
select kind, name, version, value, updated_at, kinetis_now() as now
from kinetis_queue_state_records force index (kinetis_queue_state_records_due)
where kind = :kind and due_at <= kinetis_now() and (expires_at is null or expires_at > kinetis_now())
order by due_at
limit :limit;

-- name: lease
-- Leases records whose rows are locked. given: a JSON list of [kind, name].
update json_table(:given, '$[*]' columns (
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]'
)) as given
straight_join kinetis_queue_state_records as records force index (primary)
  on records.kind = cast(given.kind as binary) and records.name = cast(given.name as binary)
set due_at = kinetis_now() + :leaseMs;

-- name: findExcess
-- Returns records from the end of a group, back to a position and a name, without a lock.
select kind, name, version, updated_at
from kinetis_queue_state_records force index (kinetis_queue_state_records_list)
where kind = :kind and list_group = :group and (list_position > :position or (list_position = :position and name >= :name))
order by list_position desc, name desc
limit :limit;
