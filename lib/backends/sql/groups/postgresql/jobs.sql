-- name: firstJobs
-- Returns the first ready jobs of each group, in any order.
select wanted.group_name, jobs.seq, jobs.rank
from unnest(:groups::text[]) as wanted (group_name)
cross join lateral (
  select seq, rank from kinetis_queue_jobs
  where group_state = 0 and queue = :queue and group_name = wanted.group_name
  order by rank desc, seq
  limit :limit
) as jobs;

-- name: clear
-- Deletes a batch of grouped jobs. state: 0 (ready) or 1 (delayed). The order makes the planner use the index.
delete from kinetis_queue_jobs
where seq = any (array(
  select seq from kinetis_queue_jobs
  where group_state = :state and queue = :queue /*if of group: and group_name = :group */
  order by group_name, rank desc, seq
  limit (select :limit::bigint)
  for update skip locked
));

-- name: leaseUngrouped
-- Leases the first jobs without a group, and charges them to the queue's own row as afterStarts() does.
-- The jobs start after any wait for the lock, so they are not charged at the time when the statement began.
-- lastTurn: the queue's last turn when its limits were checked. maxTurn: the last turn that they allowed.
-- heldBy: the jobs that were reserved at that check, or null if they were not counted. If other workers have started jobs
-- since, only the stored list has those.
-- intervalMs: 0 without a rate. The conditions that look redundant are explained in `reserve`.
with
  own as materialized (
    select :maxTurn::bigint - last_turn as room from kinetis_queue_groups
    where
      group_name = '' and kinetis_is_queue(queue) and last_turn >= :lastTurn and last_turn < :maxTurn::bigint
      and paused_until <= kinetis_now() and (select set_config('lock_timeout', '1s', true)) is not null
    for update /*if unless locked: skip locked */
  ),
  taken as (
    update kinetis_queue_jobs
    set @include leaseJob
    where ctid = any (array(
      select ctid from kinetis_queue_jobs
      where
        queue = (select :queue::text) and state = 0
        and queue between (select :queue) and (select :queue) and rank between (select -2147483648) and (select 2147483647)
      order by rank desc, seq
      limit least(:limit::bigint, coalesce((select room from own), 0))
      for update skip locked
    ))
    returning seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
  ),
  charged as (
    update kinetis_queue_groups
    set
      last_turn = last_turn + (select count(*) from taken),
      held_by = (
        case when last_turn = :lastTurn or :heldBy::text is null then :heldBy else held_by end::jsonb
        || (select jsonb_agg(seq) from taken)
      )::text,
      full_at = case when :intervalMs::float8 = 0 then full_at else
        greatest(full_at, (extract(epoch from clock_timestamp()) * 1000)::bigint - sign(full_at) * :graceMs::float8)
        + (select count(*) from taken) * :intervalMs::float8
      end
    where group_name = '' and kinetis_is_queue(queue) and exists (select from taken)
  )
select * from taken;
