-- Stores jobs that differ only in id and body, and have no unique key or group. The pair of values is repeated for each.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, stored_at, body
)
select
  column1, :queue, :state, kinetis_now() + :delayMs, :rank, :v, :serial, :attempts, :deferrals, :graceRounds,
  :leaseSeconds, :priority, kinetis_now(), column2
from (values (:id, :body));
