-- Locks and returns the failed jobs that still exist. given: a JSON list of seq.
select seq, id, queue, serial, unique_key
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_failed_jobs failed force index (primary) on seq = given.wanted
for update /*!80001 of failed */;
