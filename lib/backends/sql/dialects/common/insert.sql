-- Stores one job. state: 0 (ready) or 1 (delayed).
-- On SQLite it changes no row if the job's unique key is held. On MySQL the list of values is repeated for each job.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
  stored_at, body /*if grouped: , group_name, group_state */
)
values (
  :id, :queue, :state, /*if timed: coalesce(kinetis_run_at(:runAt), */kinetis_now() + :delayMs/*if timed: ) */,
  :rank, :v, :serial, :attempts, :deferrals, :graceRounds,
  :leaseSeconds, :priority, :uniqueKey, kinetis_now(), :body /*if grouped: , :groupName, :groupState */
)/*if sqlite:  on conflict (queue, unique_key) where unique_key is not null do nothing */;
