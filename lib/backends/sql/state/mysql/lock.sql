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
