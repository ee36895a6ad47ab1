-- name: keep
-- Appends outcomes. given: a JSON list of [id, queue, finishedAt, keptMs, value].
-- It does not wait for a lock on the table, because the acks of other jobs would wait behind it. MySQL's shortest wait is a second.
/*M! set statement lock_wait_timeout = 0 for */
insert /*+ SET_VAR(lock_wait_timeout = 1) */ ignore into kinetis_queue_outcomes (finished_at, expires_at, id, queue, value)
select finished_at, kinetis_now() + kept_ms, id, queue, value
from json_table(
  :given, '$[*]' columns (
    id char(32) path '$[0]',
    queue varchar(80) path '$[1]',
    finished_at bigint path '$[2]',
    kept_ms bigint path '$[3]',
    value longtext character set utf8mb4 path '$[4]'
  )
) as given;

-- name: oldestOutcomes
-- Returns the oldest outcome of each queue. The server skips from name to name in the index.
select outcomes.id, outcomes.queue, outcomes.finished_at, expires_at, '' as value, kinetis_now() as now
from (select queue, min(finished_at) as finished_at from kinetis_queue_outcomes group by queue) as oldest
straight_join kinetis_queue_outcomes outcomes force index (primary) on outcomes.id = (
  select id from kinetis_queue_outcomes tied force index (kinetis_queue_outcomes_order)
  where tied.queue = oldest.queue and tied.finished_at = oldest.finished_at
  order by id
  limit 1
);

-- name: lockToMark
-- Like the common `lockToMark`. given: a JSON list of ids. It leads the join, as in `pickHeld`.
select seq, id, queue, serial, claim
from json_table(:given, '$[*]' columns (wanted varchar(64) character set ascii collate ascii_bin path '$')) as given
straight_join kinetis_queue_jobs jobs force index (kinetis_queue_jobs_id) on id = given.wanted
for update /*!80001 of jobs */ nowait;
