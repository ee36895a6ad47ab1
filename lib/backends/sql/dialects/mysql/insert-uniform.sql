-- Stores many jobs that differ only in id and body, and have no unique key or group. The list of values is repeated for each.
-- now: the result of now.sql. Computing the time in each row would take a quarter of the server's work.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, `rank`, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, stored_at, body
)
values (:id,:queue,:state,:dueAt,:rank,:v,:serial,:attempts,:deferrals,:graceRounds,:leaseSeconds,:priority,:now,:body);
