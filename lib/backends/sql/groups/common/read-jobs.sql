-- Returns the jobs that are about to be regrouped.
select seq, id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from kinetis_queue_jobs
where kinetis_seq_is_given();
