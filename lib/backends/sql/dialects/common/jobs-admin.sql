-- name: queues
-- Returns the names of the queues that have jobs, with one index lookup for each name.
with recursive
  ready (queue) as (
    select min(queue) from kinetis_queue_jobs where state = 0
    union all
    select (select min(jobs.queue) from kinetis_queue_jobs jobs where jobs.state = 0 and jobs.queue > ready.queue)
    from ready where ready.queue is not null
  ),
  waiting (queue) as (
    select min(queue) from kinetis_queue_jobs where state > 0
    union all
    select (select min(jobs.queue) from kinetis_queue_jobs jobs where jobs.state > 0 and jobs.queue > waiting.queue)
    from waiting where waiting.queue is not null
  )
select queue from ready where queue is not null
union
select queue from waiting where queue is not null
order by 1;

-- name: count
-- Counts the jobs of a queue at one instant. A job that is due counts as ready, whatever its stored state.
-- Result: one row. oldest_ms is the age of the job that has been ready longest, or null.
-- If there are grouped_jobs, the other counts are wrong, and the `count` of groups must be used.
with
  clock as (select kinetis_now() as now),
  ready as (
    select count(*) as jobs, min(due_at) as since from kinetis_queue_jobs where queue = :queue and state = 0
  ),
  waiting as (
    select
      count(*) filter (where due_at <= clock.now) as due,
      min(due_at) filter (where due_at <= clock.now) as since,
      count(*) filter (where due_at > clock.now and state = 1) as delayed_jobs,
      count(*) filter (where due_at > clock.now and state <> 1) as reserved_jobs,
      count(*) filter (where due_at >= kinetis_group_ready() and state <> 1) as grouped_jobs
    from kinetis_queue_jobs, clock
    where queue = :queue and state > 0
  )
select
  ready.jobs + waiting.due as ready_jobs,
  waiting.delayed_jobs as delayed_jobs,
  waiting.reserved_jobs as reserved_jobs,
  waiting.grouped_jobs as grouped_jobs,
  (select count(*) from kinetis_queue_failed_jobs where queue = :queue) as failed_jobs,
  /*if sqlite: clock.now - min(coalesce(ready.since, waiting.since), coalesce(waiting.since, ready.since)) as oldest_ms, */
  /*if postgresql: clock.now - least(ready.since, waiting.since) as oldest_ms, */
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused
from clock, ready, waiting;

-- name: countReady
-- Counts up to `limit` each of the ready jobs, the due jobs, and the grouped jobs that are either. It reads the columns of `count`.
-- has_others: the queue has a job whose stored state is not ready.
-- The orders make the planner use the indexes.
-- The redundant ranges are explained in `reserve`.
select
  count(*) as ready_jobs,
  kinetis_now() - min(since) as oldest_ms,
  exists (select 1 from kinetis_queue_paused_queues where queue = :queue) as paused,
  (
    select 1 from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0
      /*if postgresql: and queue between (select :queue) and (select :queue) */
      /*if postgresql: and due_at between (select -9007199254740991) and (select 9223372036854775807) order by due_at desc */
    limit 1
  ) as has_others
from (
  select since from (
    select due_at as since from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state = 0
      /*if postgresql: and queue between (select :queue) and (select :queue) */
    limit kinetis_limit()
  ) as ready
  union all
  select since from (
    select due_at as since from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 /*if mysql: and state in (1, 2) */ and due_at <= kinetis_now()
      /*if postgresql: and queue between (select :queue) and (select :queue) and due_at >= (select -9007199254740991) order by due_at */
    limit kinetis_limit()
  ) as due
  union all
  select since from (
    select due_at % kinetis_group_ready() as since from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 and state <> 1 /*if mysql: and state = 2 */
      and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
      /*if postgresql: and queue between (select :queue) and (select :queue) order by due_at */
    limit kinetis_limit()
  ) as in_groups
) as counted;

-- name: countQueues
-- Adds up the jobs of several queues, but only up to `limit` each of the failed jobs and of those whose stored state is ready.
-- It tells the state of a grouped job as standingOf() does. The orders make the planner use the indexes.
select
  count(case when state = 0 then 1 end) as ready_jobs,
  count(case when state = 1 then 1 end) as delayed_jobs,
  count(case when state = 2 then 1 end) as reserved_jobs,
  count(case when state = 3 then 1 end) as failed_jobs
from (
  select 0 as state from (
    select 1 as one from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where kinetis_is_given(queue) and state = 0 /*if postgresql: order by queue */ limit kinetis_limit()
  ) as ready
  union all
  select 3 from (
    select 1 as one from kinetis_queue_failed_jobs
    where kinetis_is_given(queue) /*if postgresql: order by queue */ limit kinetis_limit()
  ) as failed
  union all
  select case when due_at <= kinetis_now() or (state = 2 and due_at >= kinetis_group_ready()) then 0 else state end
  from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where kinetis_is_given(queue) and state > 0 /*if mysql: and state in (1, 2) */ and due_at <= kinetis_group_timed() + kinetis_now()
  union all
  select case when token is null then 1 else 2 end
  from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
  where kinetis_is_given(queue) and state > 0 /*if mysql: and state in (1, 2) */ and due_at > kinetis_group_timed() + kinetis_now()
) as jobs;

-- name: ping
-- Reads no row, but needs the same tables, columns and permissions as `count`.
select jobs.queue, jobs.state, jobs.due_at
from kinetis_queue_jobs jobs, kinetis_queue_failed_jobs failed, kinetis_queue_paused_queues paused
where failed.queue = paused.queue and 1 = 0;

-- name: countLowPriority
-- Counts the ready jobs of a queue that have a negative rank.
select count(*) as jobs from kinetis_queue_jobs ready where ready.queue = :queue and ready.state = 0 and ready.rank < 0;

-- name: findJob
-- Returns the rows of one job, also of a grouped one.
-- SQLite would scan the table if it was nearly empty at the last `analyze`.
select @include listedColumns, jobs.body, seq, due_at, state, token, kinetis_now() as now
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where id = :id and queue = :queue;

-- name: findJobs
-- Like `findJob`, for a list of ids. `is true` keeps the planner from reading the whole queue by another index.
select @include listedColumns, jobs.body, seq, due_at, state, token, kinetis_now() as now
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_id */ /*if mysql: force index (kinetis_queue_jobs_id) */
where kinetis_is_given(id) and (queue = :queue) is true;

-- name: findByKeys
-- Like `findJob`, for the jobs that hold unique keys.
select @include listedColumns, jobs.body, seq, due_at, state, token, kinetis_now() as now
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_unique */ /*if mysql: force index (kinetis_queue_jobs_unique) */
where queue = :queue and kinetis_is_given(unique_key);

-- name: browseReady
-- Returns a page of a queue's ready jobs, oldest first. A job that is due counts as ready.
-- The index has the jobs of one rank in order, so only a page of the usual rank is read.
select @include listedColumns, body, seq, due_at, 0 as state
from kinetis_queue_jobs
where seq /*if sqlite: in */ /*if postgresql: = any (array */ (
  select seq from (
    select seq from (
      select seq from kinetis_queue_jobs
      where queue = :queue and state = 0 and rank between 0 and 0 and seq > :seq
      order by rank desc, seq
      limit /*if sqlite: + */ :limit
    ) as usual
    union all
    select seq from kinetis_queue_jobs where queue = :queue and state = 0 and rank > 0 and seq + 0 > :seq
    union all
    select seq from kinetis_queue_jobs where queue = :queue and state = 0 and rank < 0 and seq + 0 > :seq
    union all
    select seq from kinetis_queue_jobs
    where queue = :queue and state > 0 and due_at <= kinetis_now() and seq + 0 > :seq
  ) as by_time
  order by seq + 0
  limit /*if sqlite: + */ :limit
) /*if postgresql: ) */
order by seq;

-- name: browseWaiting
-- Returns a page of a queue's delayed or reserved jobs that are not due yet, oldest first.
-- state: 1 (delayed) or 2 (reserved). `+ 0` keeps the planner from walking the rows of all queues.
select @include listedColumns, body, seq, due_at, state
from kinetis_queue_jobs
where seq in (
  select seq from kinetis_queue_jobs
  where
    queue = :queue and state > 0 and state = :state
    and due_at > kinetis_now() and seq + 0 > :seq
  order by seq + 0
  limit /*if sqlite: + */ :limit
)
order by seq;

-- name: newestReady
-- Returns a page of a queue's ready jobs, newest first, also of grouped ones.
-- Only a page of the usual rank is read. No index has the other jobs in this order, so they cost as much as a count.
select @include listedColumns, body, jobs.seq, due_at, state, token, stored_at, kinetis_now() as now
from (
  select seq from (
    select seq from (
      select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
      where queue = :queue and state = 0 and seq < :seq
        /*if postgresql: and rank between 0 and 0 order by rank, seq desc */
        /*if sqlite mysql: and rank = 0 order by seq desc */
      limit kinetis_limit()
    ) as usual
    union all
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
    where queue = :queue and state = 0 and rank > 0
    union all
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
    where queue = :queue and state = 0 and rank < 0
    union all
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 /*if mysql: and state in (1, 2) */ and due_at <= kinetis_now()
    union all
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 and state = 2 and due_at between kinetis_group_ready() and kinetis_group_timed() + kinetis_now()
  ) as ready
  where seq + 0 < :seq
  order by seq + 0 desc
  limit :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by page.seq desc;

-- name: newestWaiting
-- Like `newestReady`, for the jobs that are not due yet. state: 1 (delayed) or 2 (reserved).
select @include listedColumns, body, jobs.seq, due_at, state, token, stored_at, kinetis_now() as now
from (
  select seq from (
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 and state = :state and due_at > kinetis_now()
      and due_at < case when :state = 1 then 9223372036854775807 else kinetis_group_ready() end
    union all
    select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
    where queue = :queue and state > 0 and state = 2 and due_at > kinetis_group_timed() + kinetis_now()
      and :state = case when token is null then 1 else 2 end
  ) as waiting
  where seq + 0 < :seq
  order by seq + 0 desc
  limit :limit
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by page.seq desc;

-- name: slice
-- Returns the same slice of several lists of a queue without grouped jobs. reach: the offset plus the limit.
-- ready, low, delayed, reserved: 1 if that list is wanted. `list` in the result numbers them in this order.
-- `seq + 0` keeps the planner from scanning the whole table by its primary key.
select @include listedColumns, body, due_at, state, list, kinetis_now() as now
from (
  select seq, 0 as list, place from (
    select seq, 0 as place from (
      select seq from kinetis_queue_jobs where :ready = 1 and queue = :queue and state = 0 and rank = 0
      order by seq /*if reversed: desc */ limit :reach
    ) as usual
    union all
    select seq, -rank from kinetis_queue_jobs where :ready = 1 and queue = :queue and state = 0 and rank > 0
    union all
    select seq, 0 from kinetis_queue_jobs where :ready = 1 and queue = :queue and state > 0 and due_at <= kinetis_now()
    order by place /*if reversed: desc */, seq /*if reversed: desc */ limit :limit offset :offset
  ) as ready_jobs
  union all
  select seq, 1, place from (
    select seq, -rank as place from kinetis_queue_jobs where :low = 1 and queue = :queue and state = 0 and rank < 0
    order by place /*if reversed: desc */, seq /*if reversed: desc */ limit :limit offset :offset
  ) as low_jobs
  union all
  select seq, 2, due_at from (
    select seq, due_at from kinetis_queue_jobs
    where :delayed = 1 and queue = :queue and state > 0 and state = 1 and due_at > kinetis_now()
    order by due_at /*if reversed: desc */, seq /*if reversed: desc */ limit :limit offset :offset
  ) as delayed_jobs
  union all
  select seq, 3, 0 from (
    select seq from kinetis_queue_jobs
    where :reserved = 1 and queue = :queue and state > 0 and state = 2 and due_at > kinetis_now()
    order by seq + 0 /*if reversed: desc */ limit :limit offset :offset
  ) as reserved_jobs
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by place /*if reversed: desc */, page.seq /*if reversed: desc */;

-- name: seqRange
-- Returns the first and the last position of a queue's jobs. Each half has an index.
select min(seq) as first_seq, max(seq) as last_seq
from (
  select seq from kinetis_queue_jobs where queue = :queue and state = 0
  union all
  select seq from kinetis_queue_jobs where queue = :queue and state > 0
) as of_queue;

-- name: scan
-- Returns the next rows of all queues. A condition on the queue would leave no bound on the rows that it reads.
select seq, v, queue, state, due_at, token, kinetis_now() as now
from kinetis_queue_jobs
where seq > :after
order by seq
limit kinetis_limit();

-- name: scanRange
-- Returns the positions of the last rows of all queues before a position.
-- known_seq: the last of them that is at most `knownSeq` and was stored before `knownAt`. See `preventCompletion` for negative times.
select
  count(*) as jobs, min(seq) as first_seq, max(seq) as last_seq, kinetis_now() as now,
  max(case when seq <= :knownSeq and stored_at between 0 and :knownAt then seq end) as known_seq
from (
  select seq, stored_at from kinetis_queue_jobs /*if mysql: force index (primary) */
  where seq < :before
  order by seq desc
  limit kinetis_limit()
) as page;

-- name: scanJobs
-- Returns the jobs of the given queues in a range of positions. isAll: 1 for all queues.
select @include scannedColumns
from kinetis_queue_jobs jobs /*if mysql: force index (primary) */
where seq between :first and :last and (:isAll = 1 or kinetis_is_given(queue)) is true;

-- name: scanGivenJobs
-- Like `findJobs`, without the large bodies.
select @include scannedColumns
from kinetis_queue_jobs jobs /*if sqlite: indexed by kinetis_queue_jobs_id */ /*if mysql: force index (kinetis_queue_jobs_id) */
where kinetis_is_given(id) and (queue = :queue) is true;

-- name: bodies
-- Returns the bodies of jobs.
select seq, id, v, jobs.body from kinetis_queue_jobs jobs /*if mysql: force index (primary) */ where kinetis_seq_is_given();

-- name: promoteJob
-- Makes a delayed job ready now. With a bare `state`, stale statistics can make the planner read all delayed jobs.
update kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
set
  state = 0,
  due_at = kinetis_now(),
  serial = kinetis_next_serial()
where id = :id and queue = :queue and state + 0 = 1 and due_at > kinetis_now();

-- name: rescheduleJob
-- Gives a waiting job a new delay, unless its row has changed since it was read. body: null means no change.
-- state: 0 (ready) or 1 (delayed). Without a delay, a job that is due keeps its time.
update kinetis_queue_jobs /*if mysql: force index (primary) */
set
  due_at = case when :state = 0 and due_at < kinetis_now() then due_at else kinetis_now() + :delayMs end,
  state = :state,
  body = coalesce(:body, body),
  serial = kinetis_next_serial()
where seq = :seq and id = :id and serial = :serial and state <> 2;

-- name: removeJob
-- Deletes a job that no worker has reserved.
delete from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where id = :id and queue = :queue and state <> 2;

-- name: lockJobs
-- Locks the rows of these ids, and returns where they stand. Rows that another connection has locked are skipped.
select seq, id, queue, state, due_at, token
from kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
where kinetis_is_given(id) /*if postgresql: for update skip locked */;

-- name: removeAll
-- Deletes rows that this transaction has locked.
delete from kinetis_queue_jobs where kinetis_seq_is_given();

-- name: clearGiven
-- Deletes those of the jobs that still wait, with or without a group.
-- state: 0 (ready), 1 (delayed) or -1 (both). A job that is due counts as ready.
delete /*if mysql: kinetis_queue_jobs */ from kinetis_queue_jobs /*if mysql: force index (primary) */
where
  kinetis_seq_is_given()
  and (state <> 2 or (due_at >= kinetis_group_ready() and token is null))
  and :state in (
    -1, case when state <> 0 and due_at - (state - 1) * kinetis_group_timed() > kinetis_now() then 1 else 0 end
  );
