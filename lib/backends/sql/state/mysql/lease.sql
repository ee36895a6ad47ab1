-- Leases records whose rows are locked. given: a JSON list of [kind, name].
update json_table(:given, '$[*]' columns (
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]'
)) as given
straight_join kinetis_queue_state_records as records force index (primary)
  on records.kind = cast(given.kind as binary) and records.name = cast(given.name as binary)
set due_at = kinetis_now() + :leaseMs;
