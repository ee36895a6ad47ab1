-- Returns the jobs that hold these unique keys, and fails at once if an open transaction has locked one of them.
-- mysql-insert.ts also runs it without the last line, to read the keys without a lock.
-- given: a JSON list of [queue, unique key].
select id, queue, unique_key
from json_table(
  :given, '$[*]' columns (
    wanted_queue varchar(80) character set ascii collate ascii_bin path '$[0]',
    wanted_key varchar(255) character set ascii collate ascii_bin path '$[1]'
  )
) as given
straight_join kinetis_queue_jobs jobs force index (kinetis_queue_jobs_unique)
  on queue = given.wanted_queue and unique_key = given.wanted_key
for update /*!80001 of jobs */ nowait;
