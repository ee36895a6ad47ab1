-- name: insertUniform
-- Stores jobs that differ only in id and body, and have no unique key or group. The pair of values is repeated for each.
insert into kinetis_queue_jobs (@include newJobColumns, stored_at, body)
select
  column1, :queue, :state, kinetis_now() + :delayMs, :rank, :v, :serial, :attempts, :deferrals, :graceRounds,
  :leaseSeconds, :priority, kinetis_now(), column2
from (values (:id, :body));

-- name: insertList
-- Stores jobs in order, and skips a job whose unique key is held in its queue. As one statement, it needs no savepoint in
-- the application's transaction. given: for each job, a JSON list of the values of `insert`, in their order, and runAt.
insert into kinetis_queue_jobs (@include newJobColumns, unique_key, stored_at, body /*if grouped: , group_name, group_state */)
select
  value ->> 0, value ->> 1, value ->> 2, coalesce(kinetis_run_at(value ->> 16), kinetis_now() + (value ->> 3)),
  value ->> 4, value ->> 5, value ->> 6, value ->> 7,
  value ->> 8, value ->> 9, value ->> 10, value ->> 11, value ->> 12, kinetis_now(), value ->> 13
  /*if grouped: , value ->> 14, value ->> 15 */
from json_each(:given)
where true
on conflict (queue, unique_key) where unique_key is not null do nothing;

-- name: stored
-- Returns those of the ids that exist. given: a JSON list of ids.
select id from kinetis_queue_jobs where id in (select value from json_each(:given));

-- name: probe
-- Checks, without the write lock, whether each queue has work. Result: queue, ready, due, grouped, paused (0 or 1).
-- given: the queues as JSON. grouped: a job of a group is ready or due, or the queue has an override.
select
  wanted.value as queue,
  exists (select 1 from kinetis_queue_jobs where queue = wanted.value and state = 0) as ready,
  exists (
    select 1 from kinetis_queue_jobs
    where queue = wanted.value and state > 0 and due_at <= kinetis_now()
  ) as due,
  exists (
    select 1 from kinetis_queue_jobs
    where
      queue = wanted.value and state > 0 and state = 2
      and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
  ) or exists (select 1 from kinetis_queue_paused_queues marks where marks.queue = kinetis_override_mark(wanted.value)) as grouped,
  exists (select 1 from kinetis_queue_paused_queues where queue = wanted.value) as paused
from json_each(:given) as wanted
where ready or due or grouped;

-- name: promote
-- Makes jobs ready whose delay or lease has expired, oldest first. An expired lease counts as an attempt.
-- An invalid counter is left as it is, so that the decoder rejects it.
update kinetis_queue_jobs
set
  attempts = iif(state = 2 and typeof(attempts) = 'integer' and attempts >= 0, attempts + 1, attempts),
  serial = kinetis_next_serial(),
  rank = iif(state = 2, priority, rank),
  token = null,
  state = 0
where seq in (
  select seq from kinetis_queue_jobs
  where queue = :queue and state > 0 and due_at <= kinetis_now()
  order by due_at
  limit +:limit
);

-- name: reserve
-- Leases the first ready jobs of a queue that is not paused.
-- `rank` is kept until the job is requeued, so that the batch can be sorted. It has no further effect.
-- The limit has a plus, here and elsewhere, because SQLite recompiles a statement whenever a bare limit is bound.
-- leaseSeconds: the lease of a job that has none of its own. Result: the leased rows, in any order.
update kinetis_queue_jobs
set
  state = 2,
  token = :token,
  @include claimLease,
  serial = kinetis_next_serial(),
  due_at = kinetis_now() + cast(
    round(
      1000 * iif(typeof(lease_seconds) in ('integer', 'real') and lease_seconds > 0, lease_seconds, :leaseSeconds)
    ) as integer
  )
where seq in (
  select seq from kinetis_queue_jobs
  where queue = :queue and state = 0 and not exists (select 1 from kinetis_queue_paused_queues where queue = :queue)
  order by rank desc, seq
  limit +:limit
)
returning
  seq, queue, id, rank, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body;

-- name: remove
-- Deletes a job, if its lease still holds. An ack with an outcome applies only while the lease has its claim.
delete from kinetis_queue_jobs where seq = :seq and token = :token /*if keeping: and claim <> '' */;

-- name: keep
-- Appends an outcome.
insert or ignore into kinetis_queue_outcomes (finished_at, expires_at, id, queue, value)
values (:finishedAt, kinetis_now() + :keptMs, :id, :queue, :value);

-- name: return
-- Requeues a job, if its lease still holds. It keeps its place in the order.
-- Without a new rank, a job falls back to its priority, because a rank applies to one delivery only.
-- state: 0 (ready) or 1 (delayed). attempts, deferrals, graceRounds, rank: null means no change.
update kinetis_queue_jobs
set
  state = :state,
  due_at = kinetis_now() + :delayMs,
  attempts = coalesce(:attempts, attempts),
  deferrals = coalesce(:deferrals, deferrals),
  grace_rounds = coalesce(:graceRounds, grace_rounds),
  rank = coalesce(:rank, priority),
  serial = kinetis_next_serial(),
  token = null
where seq = :seq and token = :token;

-- name: extend
-- Extends a lease that still holds, to ms from now. claim: null, or one for a lease that must have none.
update kinetis_queue_jobs
set due_at = kinetis_now() + :ms, claim = coalesce(:claim, claim)
where seq = :seq and token = :token and (:claim is null or claim is null);

-- name: fail
-- Copies a job to the failed jobs, if its lease still holds. A job whose id is already there gets a
-- new id. Only rows that another program wrote can share an id.
@include insertFailed
select
  iif(
    id <> '' and not exists (select 1 from kinetis_queue_failed_jobs failed where failed.id = kinetis_queue_jobs.id),
    id, lower(hex(randomblob(16)))
  ),
  queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body, :cause, :error,
  :message, :stack, kinetis_now()
from kinetis_queue_jobs
where seq = :seq and token = :token;
