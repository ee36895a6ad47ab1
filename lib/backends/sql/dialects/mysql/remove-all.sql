-- Takes out rows that are known to be held. given: a JSON list of their seq.
delete kinetis_queue_jobs
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs force index (primary) on seq = given.wanted;
