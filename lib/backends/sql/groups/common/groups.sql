-- name: announce
-- Records that groups have new ready jobs. given: a JSON list of [queue, group].
insert into kinetis_queue_group_arrivals (queue, group_name)
select value ->> 0, value ->> 1
from /*if sqlite: json_each(:given) */ /*if postgresql: json_array_elements(:given::text::json) */;

-- name: announceAll
-- Finds the groups with ready jobs again, after a schema diff has dropped their tables.
insert into kinetis_queue_group_arrivals (queue, group_name)
select distinct queue, group_name from kinetis_queue_jobs where group_state = 0;

-- name: arrivals
-- Returns the oldest arrivals of a queue. Those of a transaction that is still open are not visible yet.
-- On PostgreSQL the queue is a range, or the planner would walk the primary key through the arrivals of other queues.
select seq, group_name from kinetis_queue_group_arrivals
where /*if postgresql: queue between :queue and :queue */ /*if mysql sqlite: queue = :queue */
order by queue, seq
limit /*if sqlite: + */ :limit;

-- name: removeArrivals
-- Deletes the arrivals whose groups were woken.
delete from kinetis_queue_group_arrivals where kinetis_seq_is_given();

-- name: lock
-- Locks the queue's own row, and creates it if it is missing. Only the holder of this lock changes the queue's groups.
-- On SQLite, the transaction already has the only write lock.
insert into kinetis_queue_groups (group_name, queue, due_at, turn) values ('', :queue, 0, 0)
/*if mysql: on duplicate key update turn = turn */ /*if sqlite: on conflict do nothing */;

-- name: tryLock
-- Locks and returns the queue's own row, unless it is locked already.
select 1 as locked from kinetis_queue_groups where group_name = '' and queue = :queue
/*if mysql: for update skip locked */;

-- name: snapshot
-- Returns what a reserve must know about a queue at one instant, with the queue's own row, its stored limits and its override.
-- counts: 1 to find the reserved jobs. Each of them is either listed in holders or counted in others_running.
-- next_job_at: when the first delay or lease of a grouped job ends.
-- has_groups reads the end of the line, because each turn leaves a dead row at its front.
-- A variant for MySQL reports whether the queue is locked. On PostgreSQL, that would be a write.
-- The orders make the planner use the indexes. The redundant ranges are explained in PostgreSQL's `reserve`.
select
  /*if postgresql: @include pollFacts, */
  kinetis_now() as now, own.due_at, own.turn, own.full_at, own.paused_until, own.last_turn, own.limits,
  saved.limits as saved_limits, saved.turn as saved_turn, saved.full_at as saved_full_at,
  saved.paused_until as saved_paused_until, overrides.limits as override_limits, overrides.full_at as override_full_at,
  kinetis_is_read_only() as is_read_only,
  (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused,
  (
    select 1 from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
    where
      queue = :queue and state = 0
      /*if postgresql: and rank between (select -2147483648) and (select 2147483647) */
    order by jobs.rank desc, seq
    limit 1
  ) as plain_ready,
  (
    select 1 from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 /*if mysql: and state in (1, 2) */ and due_at <= kinetis_now()
    /*if postgresql: order by due_at */
    limit 1
  ) as plain_due,
  (
    select due_at - kinetis_group_timed()
    from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where
      queue = :queue and state > 0 and due_at >= kinetis_group_timed() /*if mysql sqlite: and state = 2 */
      /*if postgresql: and state <> 1 and queue between (select :queue) and (select :queue) */
    order by jobs.due_at
    limit 1
  ) as next_job_at,
  (
    select 1 from kinetis_queue_group_arrivals
    where /*if postgresql: queue between :queue and :queue */ /*if mysql sqlite: queue = :queue */
    order by queue, seq
    limit 1
  ) as has_arrivals,
  (
    select 1 from kinetis_queue_groups where queue = :queue and group_name <> '' order by due_at desc, turn desc limit 1
  ) as has_groups,
  (
    select due_at from kinetis_queue_groups where queue = :queue and due_at > kinetis_now() order by due_at limit 1
  ) as next_group_at,
  /*if probing: (
    select 1 from kinetis_queue_groups where group_name = '' and queue = :queue for update skip locked
  ) is null as is_locked, */
  /*if postgresql: case when :counts = 1 then (
    select coalesce(jsonb_agg(seq), '[]')::text from (
      @include indexedLeases
      union
      select seq from kinetis_queue_jobs
      where seq = any (array(select jsonb_array_elements_text(own.held_by::jsonb)::bigint)) and @include isLeased
    ) as reserved
  ) end as holders, */
  /*if sqlite: case when :counts = 1 then (
    select json_group_array(seq) from (
      @include indexedLeases
      union
      select seq from kinetis_queue_jobs where seq in (select value from json_each(own.held_by)) and @include isLeased
    )
  ) end as holders, */
  /*if postgresql: json_array_length(own.held_by::json) as stored_holders, */
  /*if sqlite: json_array_length(own.held_by) as stored_holders, */
  case when :counts = 1 then
    /*if mysql: (
      select count(*) from kinetis_queue_jobs force index (kinetis_queue_jobs_due)
      where queue = :queue and state = 2 and due_at < kinetis_group_ready()
    ) + */ (
      select count(*) from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and queue = :queue
    )
  end as others_running
from (select 1 as one) as always
left join kinetis_queue_groups own on own.group_name = '' and kinetis_is_queue(own.queue)
left join kinetis_queue_groups saved on saved.group_name = :queue and saved.queue = ''
left join kinetis_queue_groups overrides on overrides.group_name = :queue and overrides.queue = 'override/';

-- name: candidates
-- Returns the groups whose turn is next, without those that have `concurrency` reserved jobs. 0 means no limit.
-- first_seq, second_seq: the first two ready jobs. holder_seq, holder_due_at: the job that holds an ordered group.
-- A copy of a failed job has its id, but has never started, so its serial is 0.
-- ordered: 1 to find held_until, the end of a hold after a failure.
select
  turns.group_name, turns.due_at, turns.turn, turns.full_at, turns.paused_until, turns.last_turn, turns.held_by,
  (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    order by /*if mysql: group_state, jobs.queue, jobs.group_name, */ jobs.rank desc, seq
    limit 1
  ) as first_seq,
  (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    order by /*if mysql: group_state, jobs.queue, jobs.group_name, */ jobs.rank desc, seq
    limit 1 offset 1
  ) as second_seq,
  case when :concurrency > 1 then (
    select count(*) from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 2 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
  ) end as running,
  case when turns.held_by is not null then (
    select seq from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name and serial <> 0
    limit 1
  ) end as holder_seq,
  case when turns.held_by is not null then (
    select jobs.due_at from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    limit 1
  ) end as holder_due_at,
  case when :ordered = 1 then (@include heldUntil) end as held_until
from kinetis_queue_groups turns /*if mysql: force index (kinetis_queue_groups_turn) */
where
  turns.queue = :queue and turns.due_at <= :now and turns.group_name <> ''
  and (
    :concurrency = 0 or :concurrency > (
      select count(*) from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
      where group_state = 2 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    )
  )
order by turns.due_at, turns.turn
limit /*if sqlite: + */ :limit;

-- name: findGroup
-- Returns the row of one group.
select group_name, due_at, turn, full_at, paused_until, last_turn, held_by
from kinetis_queue_groups
where group_name = :group and kinetis_is_queue(queue);

-- name: forgetHolder
-- Keeps a job that has failed from holding its ordered group when it is stored again.
update kinetis_queue_groups set held_by = null where group_name = :group and kinetis_is_queue(queue) and held_by = :id;

-- name: hold
-- Holds ordered groups after failures, in place of holds that have expired. given: a JSON list of [holds, group, ms, token].
insert into kinetis_queue_groups (queue, group_name, due_at, turn, held_by)
select value ->> 0, value ->> 1, kinetis_now() + cast(value ->> 2 as bigint), 0, value ->> 3
from /*if sqlite: json_each(:given) where true */ /*if postgresql: json_array_elements(:given::text::json) */
on conflict (group_name, queue) do update set due_at = excluded.due_at, held_by = excluded.held_by;

-- name: release
-- Ends the hold of a group if the delivery with this token has started it, or if it has expired.
delete from kinetis_queue_groups
where group_name = :group and kinetis_is_queue(queue) and (held_by = :token or due_at <= kinetis_now());

-- name: pausedGroups
-- Returns the groups whose pause ends after a time. Their due_at does not tell, because a push moves it up.
select group_name, paused_until, last_turn from kinetis_queue_groups
where queue = :queue and group_name <> '' and paused_until >= :time
order by group_name
limit kinetis_limit();

-- name: queuesWithRows
-- Returns the queues that have a row of their own. Every queue with groups has one.
select queue from kinetis_queue_groups where group_name = '';

-- name: wake
-- Puts groups at the end of the line, unless they are in it already. given: a JSON list of [group, turn].
insert into kinetis_queue_groups as existing (group_name, queue, due_at, turn)
/*if postgresql: select value ->> 0, :queue, :now, (value ->> 1)::bigint from json_array_elements(:given::json) */
/*if sqlite: select value ->> 0, :queue, :now, value ->> 1 from json_each(:given) where true */
on conflict (group_name, queue) do update set due_at = excluded.due_at, turn = excluded.turn
where existing.due_at > excluded.due_at;

-- name: wakeAll
-- Lets the next reserves look at every group of a queue again, because the reason for its wait may be gone.
update kinetis_queue_groups /*if mysql: force index (kinetis_queue_groups_turn) */
set due_at = :now
where queue = :queue and due_at > :now;

-- name: applyRate
-- Moves up the groups with ready jobs that a new rate lets start sooner. The others are corrected when they get a job.
-- fullAt, dueAt: the latest times under the new rate. slackMs: how long before full_at a job may start.
update kinetis_queue_groups as turns /*if mysql: force index (kinetis_queue_groups_turn) */
set
  full_at = case when full_at > :fullAt then :fullAt else full_at end,
  due_at = case
    when full_at >= :fullAt then :dueAt
    when full_at - :slackMs > :now then round(full_at - :slackMs)
    else :now
  end
where
  queue = :queue and group_name <> '' and due_at > :now and due_at > paused_until
  and (due_at > :dueAt or due_at > full_at - :slackMs + 1)
  and (
    select 1 from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
    where group_state = 0 and jobs.queue = turns.queue and jobs.group_name = turns.group_name
    limit 1
  ) = 1;

-- name: drop
-- Deletes the rows of groups that have nothing left to remember. groups: their names. given: the same as JSON.
delete from kinetis_queue_groups
where
  /*if postgresql: group_name = any (:groups::text[]) and kinetis_is_queue(queue) */
  /*if sqlite: group_name in (select value from json_each(:given)) and +queue = :queue */;

-- name: markOverride
-- Tells the plain probe that a queue has an override. No queue has the name of this row, so it pauses nothing.
insert into kinetis_queue_paused_queues (queue, paused_at)
values (kinetis_override_mark(:queue), kinetis_now())
/*if sqlite postgresql: on conflict (queue) do nothing */
/*if mysql: on duplicate key update paused_at = paused_at */;

-- name: unmarkOverride
-- Undoes `markOverride`.
delete from kinetis_queue_paused_queues where queue = kinetis_override_mark(:queue);
