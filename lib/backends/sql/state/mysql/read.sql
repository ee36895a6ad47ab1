-- Returns a row for each query whose record does not have the known version. given: a JSON list of [kind, name, known, place].
select place, records.name, version, value, updated_at, kinetis_now() as now
from json_table(:given, '$[*]' columns (
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]',
  known varchar(32) character set ascii path '$[2]',
  place integer path '$[3]'
)) as given
left join kinetis_queue_state_records as records force index (primary)
  on records.kind = cast(given.kind as binary) and records.name = cast(given.name as binary)
  and (expires_at is null or expires_at > kinetis_now())
where not (version <=> cast(known as binary));
