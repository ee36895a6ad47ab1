-- Locks rows and returns their lease tokens. given: a JSON list of seq.
-- The list leads the join, here and in every settlement. With `seq in (…)` the planner would scan a small table, and wait at
-- each row that another worker has locked.
-- MySQL cannot lock a json_table (error 3569), so `of` names the table. MariaDB has no `of`, and skips that comment.
-- It fails at once on a locked row, so that the rest of the batch can be sent again without that row.
select seq, token
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_jobs jobs force index (primary) on seq = given.wanted for update /*!80001 of jobs */ nowait;
