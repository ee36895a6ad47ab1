-- Deletes records whose rows are locked. given: a JSON list of [kind, name].
delete kinetis_queue_state_records
from json_table(:given, '$[*]' columns (
  kind varchar(100) character set ascii path '$[0]',
  name varchar(200) character set ascii path '$[1]'
)) as given
straight_join kinetis_queue_state_records force index (primary)
  on kinetis_queue_state_records.kind = cast(given.kind as binary)
  and kinetis_queue_state_records.name = cast(given.name as binary);
