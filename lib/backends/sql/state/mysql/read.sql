-- Returns the records that exist and have not expired, in any order. given: a JSON list of [kind, name].
select records.name, version, value, updated_at, kinetis_now() as now
from json_table(:given, '$[*]' columns (
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]'
)) as given
straight_join kinetis_queue_state_records as records force index (primary)
  on records.kind = cast(given.kind as binary) and records.name = cast(given.name as binary)
where expires_at is null or expires_at > kinetis_now();
