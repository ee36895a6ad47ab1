-- Like browse.sql, but reads only the rows up to the position `last`. A page that is not full may therefore miss jobs.
-- It also runs on tables of version 1, and tells a job's state as standingOf() does.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, nearby.rank, unique_key, body, seq,
  due_at, state
from (
  select
    id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, jobs.rank, unique_key, body, seq,
    case when state = 2 then due_at % kinetis_group_ready() else due_at end as due_at,
    case
      when state = 0 or due_at <= kinetis_now() then 0
      when state = 1 or due_at < kinetis_group_ready() then state
      when due_at - kinetis_group_timed() <= kinetis_now() then 0
      when token is null then 1
      else 2
    end as state
  from kinetis_queue_jobs jobs /*if mysql: force index (primary) */ /*if sqlite: not indexed */
  where seq > :seq and seq <= :last
) as nearby
where queue = :queue and state = :state
order by seq
limit /*if sqlite: + */ :limit;
