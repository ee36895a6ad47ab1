-- name: hasJobs
-- Returns a row if the queue has a grouped job. It also runs on tables of version 1.
-- Without statistics, `state = 2` would make PostgreSQL read and sort all of them. The range is explained in its `reserve`.
select 1 as found from kinetis_queue_jobs
where
  queue = :queue and state > 0 and due_at >= kinetis_group_ready() /*if mysql sqlite: and state = 2 */
  /*if postgresql: and state <> 1 and queue between (select :queue) and (select :queue) */
order by due_at
limit 1;

-- name: findDue
-- Returns the grouped jobs whose delay or lease has expired, oldest first. It takes no lock, because InnoDB would also lock
-- the row after the range.
select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
where
  queue = :queue and state > 0 and state = 2
  and due_at between kinetis_group_timed() and kinetis_group_timed() + kinetis_now()
order by due_at /*if mysql sqlite: , seq */
limit /*if sqlite: + */ :limit;

-- name: pickDue
-- Locks and returns those of the grouped jobs that are still due. Rows that are locked are skipped.
select seq, group_name from kinetis_queue_jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given() and due_at between kinetis_group_timed() and kinetis_group_timed() + kinetis_now()
order by due_at, seq
/*if postgresql mysql: for update skip locked */;

-- name: makeReady
-- Makes the jobs ready that `pickDue` has locked. An expired lease counts as an attempt.
-- The order of the assignments matters on MySQL, where each sees those before it.
update kinetis_queue_jobs as jobs /*if mysql: force index (primary) */
set
  attempts = case when group_state = 2 and attempts between 0 and 9007199254740990 then attempts + 1 else attempts end,
  serial = case when serial between 0 and 9007199254740990 then serial + 1 else serial end,
  /*if mysql: jobs.*/rank = case when group_state = 2 then priority else jobs.rank end,
  due_at = due_at - kinetis_group_timed() + kinetis_group_ready(),
  token = null,
  group_state = 0
where kinetis_seq_is_given();

-- name: firstJobs
-- Returns the first ready jobs of one group.
select group_name, seq, jobs.rank
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
where group_state = 0 and queue = :queue and group_name = :group
order by jobs.rank desc, seq
limit /*if sqlite: + */ :limit;

-- name: firstPlainJobs
-- Locks and returns the first ready jobs that have no group. A worker without limits may be reserving them too.
select '' as group_name, seq, jobs.rank
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
where queue = :queue and state = 0
order by jobs.rank desc, seq
limit /*if sqlite: + */ :limit
/*if postgresql mysql: for update skip locked */;

-- name: bodyStarts
-- Returns the first characters of each job's body, which contain the job's name.
select seq, substr(body, 1, 1000) as body_start
from kinetis_queue_jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given();

-- name: readJobs
-- Returns the jobs that are about to be regrouped.
select seq, id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from kinetis_queue_jobs
where kinetis_seq_is_given();

-- name: pick
-- Locks and returns those of the jobs that are still ready. Only MySQL needs it, because its `lease` returns nothing.
select
  seq, queue, id, jobs.rank, v, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, group_name,
  case when serial between 0 and 9007199254740990 then serial + 1 else serial end as serial
from kinetis_queue_jobs jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given() and (state = 0 or group_state = 0)
/*if postgresql mysql: for update skip locked */;

-- name: lease
-- Leases those of the jobs that are still ready, with or without a group. Rows that are locked are skipped.
-- leaseSeconds: the lease of a job that has none of its own. Result: the leased rows, in any order.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  state = 2,
  group_state = case when group_name is not null then 2 end,
  token = :token,
  serial = case when serial between 0 and 9007199254740990 then serial + 1 else serial end,
  due_at = kinetis_now() + case when group_name is null then 0 else kinetis_group_timed() end + round(
    1000 * case when lease_seconds > 0 and lease_seconds < 1e12 then lease_seconds else :leaseSeconds end
  )
where
  /*if mysql sqlite: kinetis_seq_is_given() */
  /*if postgresql: seq = any (array(
    select seq from kinetis_queue_jobs
    where kinetis_seq_is_given() and (state = 0 or group_state = 0) is true
    for update skip locked
  )) */
/*if postgresql sqlite: returning
  seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, group_name */;

-- name: markDelayed
-- Completes `return` for grouped jobs. A reserve makes them ready when they are due, which also wakes their groups.
update kinetis_queue_jobs /*if mysql: force index (primary) */ set group_state = 1 where kinetis_seq_is_given();

-- name: groupOfJob
-- Returns the group of one job.
select group_name from kinetis_queue_jobs where seq = :seq and id = :id;

-- name: groupsOfJobs
-- Returns the groups of jobs.
select seq, queue, group_name from kinetis_queue_jobs /*if mysql: force index (primary) */ where kinetis_seq_is_given();
