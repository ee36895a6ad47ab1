-- Deletes rows whose leases are known to hold. given: a JSON list of seq.
delete kinetis_queue_jobs
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs force index (primary) on seq = given.wanted;
