-- Stores jobs in order, and skips a job whose unique key is held in its queue. As one statement, it needs no savepoint in
-- the application's transaction. given: a JSON list of objects with the values of insert.sql.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key,
  stored_at, body /*if grouped: , group_name, group_state */
)
select
  value ->> 'id', value ->> 'queue', value ->> 'state', kinetis_now() + (value ->> 'delayMs'), value ->> 'rank',
  value ->> 'v', value ->> 'serial', value ->> 'attempts', value ->> 'deferrals', value ->> 'graceRounds',
  value ->> 'leaseSeconds', value ->> 'priority', value ->> 'uniqueKey', kinetis_now(), value ->> 'body'
  /*if grouped: , value ->> 'groupName', value ->> 'groupState' */
from json_each(:given)
where true
on conflict (queue, unique_key) where unique_key is not null do nothing;
