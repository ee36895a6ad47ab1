-- Puts failed jobs back on their queues, oldest first. Their counters start again, and their serials continue.
-- A job whose unique key is held is left out. Result: queue and unique_key of the jobs that were stored.
-- PostgreSQL gives up quickly on a key that an open transaction holds, so that the connection is free until the next try.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
  stored_at, body
)
select
  id, queue, 0, kinetis_now(), priority, v, kinetis_next_serial(), 0, 0, 0, lease_seconds, priority, unique_key,
  kinetis_now(), body
from kinetis_queue_failed_jobs
where kinetis_seq_is_given() /*if postgresql: and (select set_config('lock_timeout', '25ms', true)) is not null */
order by seq
on conflict (queue, unique_key) where unique_key is not null do nothing
returning queue, unique_key;
