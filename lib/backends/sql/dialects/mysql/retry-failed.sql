-- Puts failed jobs back on their queues, oldest first. Their counters start again, and their serials continue.
-- Fails with 1062 if a unique key is held. given: a JSON list of seq.
/*M! set statement innodb_lock_wait_timeout = 0 for */
insert into kinetis_queue_jobs (
  id, queue, state, due_at, `rank`, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
  stored_at, body
)
select
  id, queue, 0, kinetis_now(), priority, v, kinetis_next_serial(), 0, 0, 0, lease_seconds, priority, unique_key,
  kinetis_now(), body
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_failed_jobs force index (primary) on seq = given.wanted
order by seq;
