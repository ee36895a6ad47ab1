-- name: count
-- Replaces the dialect's `count` for a queue with grouped jobs. A job that is due counts as ready.
select
  count(case when state = 0 or due_at <= kinetis_now() then 1 end) as ready_jobs,
  count(case when state = 1 and due_at > kinetis_now() then 1 end) as delayed_jobs,
  count(case when state = 2 and due_at > kinetis_now() then 1 end) as reserved_jobs,
  (select count(*) from kinetis_queue_failed_jobs where queue = :queue) as failed_jobs,
  kinetis_now() - min(case when state = 0 or due_at <= kinetis_now() then due_at end) as oldest_ms,
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused
from (
  select state, due_at from kinetis_queue_jobs where queue = :queue and state = 0
  union all
  select state, due_at from kinetis_queue_jobs
  where queue = :queue and state > 0 and (state = 1 or due_at < kinetis_group_ready())
  union all
  select group_state, due_at % kinetis_group_ready() from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_timed()
  union all
  select 0, due_at - kinetis_group_ready() from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_ready() and due_at < kinetis_group_timed()
) as jobs;

-- name: largest
-- Returns the groups with the most waiting jobs. total: the number of all groups that have jobs.
select
  sizes.group_name, sizes.waiting, sizes.running, sizes.total, turns.full_at, turns.paused_until,
  (@include holderRetryInMs) as holder_retry_in_ms, (@include heldUntil) as held_until
from (
  select
    group_name,
    count(case when group_state <> 2 then 1 end) as waiting,
    count(case when group_state = 2 then 1 end) as running,
    count(*) over () as total
  from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_group) */
  where group_state in (0, 1, 2) and queue = :queue
  group by group_name
  order by waiting desc, group_name
  limit /*if sqlite: + */ :limit
) as sizes
left join kinetis_queue_groups turns on turns.group_name = sizes.group_name and kinetis_is_queue(turns.queue)
order by sizes.waiting desc, sizes.group_name;

-- name: oneGroup
-- Returns a row like those of `largest` for one group, which need not exist. It counts up to `limit` jobs in each state.
-- The orders make the planner use the index.
select
  turns.full_at, turns.paused_until,
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 0 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) +
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 1 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) as waiting,
  (
    select count(*) from (
      select 1 as one from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and queue = :queue and group_name = :group
      /*if postgresql: order by jobs.rank desc, seq */
      limit kinetis_limit()
    ) as found
  ) as running,
  (@include holderRetryInMs) as holder_retry_in_ms, (@include heldUntil) as held_until
from (select 1 as one) as always
left join kinetis_queue_groups turns on turns.group_name = :group and kinetis_is_queue(turns.queue);

-- name: browse
-- Replaces the dialect's browse statements for a queue with grouped jobs. Returns a page of its jobs, oldest first.
-- state: 0 (ready), 1 (delayed) or 2 (reserved). A job that is due counts as ready.
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, jobs.rank, unique_key, body,
  jobs.seq, page.due_at, page.state
from (
  select seq, due_at, state
  from (
    select seq, due_at, case when due_at <= kinetis_now() then 0 else state end as state
    from (
      select seq, due_at, state from kinetis_queue_jobs where queue = :queue and state = 0 and :state = 0
      union all
      select seq, due_at, state from kinetis_queue_jobs
      where queue = :queue and state > 0 and (state = 1 or due_at < kinetis_group_ready())
      union all
      select seq, due_at % kinetis_group_ready(), group_state from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
      where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_timed()
      union all
      select seq, due_at - kinetis_group_ready(), 0 from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
      where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_ready() and due_at < kinetis_group_timed()
        and :state = 0
    ) as stored_jobs
  ) as by_time
  where state = :state and seq + 0 > :seq
  order by seq + 0
  limit /*if sqlite: + */ :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by jobs.seq;

-- name: browseNearby
-- Like `browse`, but reads only the rows up to the position `last`. A page that is not full may therefore miss jobs.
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

-- name: seqRange
-- Returns the first and the last position of a group's waiting jobs.
select min(seq) as first_seq, max(seq) as last_seq
from kinetis_queue_jobs where group_state in (0, 1) and queue = :queue and group_name = :group;

-- name: promoteJob
-- Makes a delayed job of a group due now. The `coalesce` is explained in `removeJob`.
update kinetis_queue_jobs
set due_at = kinetis_group_timed() + kinetis_now()
where seq = :seq and id = :id and coalesce(group_state, 2) = 1 and due_at > kinetis_group_timed() + kinetis_now();

-- name: rescheduleJob
-- Replaces the dialect's `rescheduleJob` for a grouped job. A reserve makes the job ready when it is due.
-- delayMs: includes kinetis_group_timed(), so the due_at of a ready job is always lower.
-- The last `coalesce` is explained in `removeJob`.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  due_at = case when :state = 0 and due_at < kinetis_now() + :delayMs then due_at else kinetis_now() + :delayMs end,
  group_state = case when :state = 0 then group_state else 1 end,
  body = coalesce(:body, body),
  serial = kinetis_next_serial()
where seq = :seq and id = :id and serial = :serial and coalesce(group_state, 2) <> 2;

-- name: removeJob
-- Deletes a grouped job that no worker has reserved.
-- With a bare `group_state`, stale statistics can make PostgreSQL read the whole index of groups.
delete from kinetis_queue_jobs where seq = :seq and id = :id and coalesce(group_state, 2) <> 2;
