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
