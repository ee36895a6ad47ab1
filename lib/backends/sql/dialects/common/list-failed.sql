-- Returns a page of failed jobs, newest first unless it is reversed.
select
  seq, id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, cause, error,
  message, stack, failed_at
from kinetis_queue_failed_jobs
where /*if of queue: queue = :queue and */ seq < :seq
order by /*if reversed: seq, */ seq desc
limit kinetis_limit() /*if sliced: offset :offset */;
