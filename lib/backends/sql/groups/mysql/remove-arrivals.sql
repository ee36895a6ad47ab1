-- Deletes the arrivals whose groups were woken. given: a JSON list of seq.
-- The list leads the join, because a scan would wait at the rows of open transactions.
delete kinetis_queue_group_arrivals
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_group_arrivals force index (primary) on seq = given.wanted;
