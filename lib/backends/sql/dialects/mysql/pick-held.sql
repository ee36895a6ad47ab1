-- Rows, with the reservations that hold them, which stay as they are until the transaction ends.
-- The list leads the join, here and in all that settles: for `seq in (…)` the planner reads a small table whole, and
-- waits at each row that another worker has in hand. given: a JSON list of seq.
select seq, token
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs force index (primary) on seq = given.wanted for update;
