-- Like find-by-key.sql, for a list of keys.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key, jobs.body,
  seq, due_at, state, token, kinetis_now() as now
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_unique) */
where queue = :queue and unique_key
  /*if postgresql: = any (:keys::text[]) */ /*if mysql: in (:keys) */ /*if sqlite: in (select value from json_each(:given)) */;
