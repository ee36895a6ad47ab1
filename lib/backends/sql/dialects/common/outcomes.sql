-- name: findStatuses
-- Returns the messages and the outcomes of these ids, from one snapshot. Only an outcome has `finished_at`. Its value is in
-- `body`, and its expiry in `due_at`.
select @include listedColumns, jobs.body, due_at, state, token, claim, null as finished_at, kinetis_now() as now
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_id */ /*if mysql: force index (kinetis_queue_jobs_id) */
where kinetis_is_given(id)
union all
select
  id /*if postgresql: ::text */, queue, null, null, null, null, null, null, null, null, null, value, expires_at, null, null, null,
  finished_at, kinetis_now()
from kinetis_queue_outcomes /*if mysql: force index (primary) */
where @include isGivenOutcome;

-- name: waitingSerials
-- Returns the serials of those jobs that have no lease.
select id, serial
from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */ /*if mysql: force index (kinetis_queue_jobs_id) */
where kinetis_is_given(id) and token is null;

-- name: listOutcomes
-- Returns the outcomes of a queue that follow a time and an id, oldest first. On MySQL, a row comparison would not use the
-- index. PostgreSQL's redundant range is explained in `reserve`.
select id, queue, finished_at, expires_at, /*if brief: '' as */ value, kinetis_now() as now
from kinetis_queue_outcomes /*if mysql: force index (kinetis_queue_outcomes_order) */
where
  queue = :queue /*if postgresql: and queue between (select :queue) and (select :queue) */
  /*if sqlite postgresql: and (finished_at, id) > (:finishedAt, :id) */
  /*if mysql: and (finished_at > :finishedAt or (finished_at = :finishedAt and id > :id)) */
order by finished_at, id
limit kinetis_limit() offset :offset;

-- name: listOutcomesBefore
-- Like `listOutcomes`, for those that precede a time and an id, newest first.
select id, queue, finished_at, expires_at, /*if brief: '' as */ value, kinetis_now() as now
from kinetis_queue_outcomes /*if mysql: force index (kinetis_queue_outcomes_order) */
where
  queue = :queue /*if postgresql: and queue between (select :queue) and (select :queue) */
  /*if sqlite postgresql: and (finished_at, id) < (:finishedAt, :id) */
  /*if mysql: and (finished_at < :finishedAt or (finished_at = :finishedAt and id < :id)) */
order by finished_at desc, id desc
limit kinetis_limit() offset :offset;

-- name: oldestOutcomes
-- Returns the oldest outcome of each queue, with two index lookups for each name.
with recursive oldest (queue, id) as (
  select * from (select queue, id from kinetis_queue_outcomes order by queue, finished_at, id limit 1) as start
  union all
  select outcomes.queue, outcomes.id
  from oldest cross join kinetis_queue_outcomes outcomes
  where outcomes.id = (
    select id from kinetis_queue_outcomes later where later.queue > oldest.queue order by queue, finished_at, id limit 1
  )
)
select outcomes.id, outcomes.queue, finished_at, expires_at, '' as value, kinetis_now() as now
from oldest cross join kinetis_queue_outcomes outcomes
where outcomes.id = oldest.id;

-- name: countOutcomes
-- Counts up to `limit` outcomes of several queues, including expired ones. The lateral join is explained in `countGroups`, and
-- the redundant range in `reserve`.
select count(*) as outcomes from (
  select 1 as one from /*if postgresql: unnest(:texts::text[]) as given (wanted), lateral (select 1 from */
    kinetis_queue_outcomes
    /*if sqlite: indexed by kinetis_queue_outcomes_order */ /*if mysql: force index (kinetis_queue_outcomes_order) */
  where /*if sqlite mysql: kinetis_is_given(queue) */
    /*if postgresql: queue = wanted and queue between (select wanted) and (select wanted)
      order by finished_at limit kinetis_limit()) as of_queue */
  limit kinetis_limit()
) as counted;

-- name: removeOutcomes
-- Deletes those outcomes of a queue that have these ids. `is true` keeps the planner on the ids.
delete /*if mysql: kinetis_queue_outcomes */ from kinetis_queue_outcomes /*if mysql: force index (primary) */
where @include isGivenOutcome and (queue = :queue) is true;

-- name: lockToMark
-- Locks the rows of these ids. It fails at once on a locked row, so that the rest of the batch can be sent again without it.
select seq, id, queue, serial, claim
from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where kinetis_is_given(id) /*if postgresql: for update nowait */;

-- name: serialsOf
-- Like `lockToMark`, without a lock.
select seq, id, queue, serial
from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */ /*if mysql: force index (kinetis_queue_jobs_id) */
where kinetis_is_given(id);

-- name: mark
-- Empties the claims of rows that this transaction has locked. A waiting job gets a serial that no first delivery follows.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set claim = '', serial = case when token is null then serial + 2 else serial end
where kinetis_seq_is_given();
