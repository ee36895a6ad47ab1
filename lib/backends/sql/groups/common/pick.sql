-- Locks and returns those of the jobs that are still ready. Only MySQL needs it, because its lease.sql returns nothing.
select
  seq, queue, id, jobs.rank, v, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, group_name,
  case when serial between 0 and 9007199254740990 then serial + 1 else serial end as serial
from kinetis_queue_jobs jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given() and (state = 0 or group_state = 0)
/*if postgresql mysql: for update skip locked */;
