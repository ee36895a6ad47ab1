-- Deletes the rows of groups that have nothing left to remember. given: a JSON list of their names.
-- The list leads the join, because a scan would wait at the rows of other queues.
delete kinetis_queue_groups
from json_table(
  :given, '$[*]' columns (wanted varchar(1152) character set ascii collate ascii_bin path '$')
) as given
straight_join kinetis_queue_groups force index (primary) on group_name = given.wanted and queue = :queue;
