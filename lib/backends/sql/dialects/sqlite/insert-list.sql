-- Stores jobs in order, and skips a job whose unique key is held in its queue. As one statement, it needs no savepoint in
-- the application's transaction. given: for each job, a JSON list of the values of insert.sql, in their order, and runAt.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
  stored_at, body /*if grouped: , group_name, group_state */
)
select
  value ->> 0, value ->> 1, value ->> 2, coalesce(kinetis_run_at(value ->> 16), kinetis_now() + (value ->> 3)),
  value ->> 4, value ->> 5, value ->> 6, value ->> 7,
  value ->> 8, value ->> 9, value ->> 10, value ->> 11, value ->> 12, kinetis_now(), value ->> 13
  /*if grouped: , value ->> 14, value ->> 15 */
from json_each(:given)
where true
on conflict (queue, unique_key) where unique_key is not null do nothing;
