-- Kinetis Queue, schema version 3, PostgreSQL 13 or later. Only limits and groups need it.
-- Every statement may be run again: a second run changes nothing. Run the file in one transaction (psql -1): the lock
-- makes processes that migrate at once take turns. The table of jobs is locked while the new index reads it once.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

-- Both columns are null for a job without a group. A grouped job always has state 2 and a due_at far in the future, so
-- that version 0.1.0 leaves it alone. Its real time is due_at modulo 2e15. group_name is percent-encoded.
alter table kinetis_queue_jobs
  add column if not exists group_name text collate "C",
  add column if not exists group_state smallint; -- 0 ready, 1 delayed, 2 reserved

create index if not exists kinetis_queue_jobs_group
  on kinetis_queue_jobs (group_state, queue, group_name, rank desc, seq) where group_state is not null;

-- One row for each group that has ready jobs, a rate or a pause. The row with an empty name stands for the whole queue.
create table if not exists kinetis_queue_groups (
  group_name text collate "C" not null,
  queue text collate "C" not null,
  due_at bigint not null,                 -- from when a reserve looks at the group
  turn bigint not null,                   -- orders the groups with the same due_at
  full_at double precision not null default 0, -- when the rate allows a whole burst again
  paused_until bigint not null default 0,
  held_by text collate "C",               -- the id of the job that holds an ordered group
  last_turn bigint not null default 0,    -- for a queue: the highest turn so far
  limits text,                            -- for a queue: the limits that were applied last, as JSON
  primary key (group_name, queue)
) with (
  -- Every turn leaves a dead row at the front of the index that is read next.
  autovacuum_vacuum_scale_factor = 0.01,
  autovacuum_vacuum_threshold = 1000
);

create index if not exists kinetis_queue_groups_turn
  on kinetis_queue_groups (queue, due_at, turn);

-- A push adds a row for each of its groups, so that it never locks a group. The next reserve removes the row.
create table if not exists kinetis_queue_group_arrivals (
  seq bigint generated always as identity primary key,
  queue text collate "C" not null,
  group_name text collate "C" not null
) with (
  autovacuum_vacuum_scale_factor = 0.01,
  autovacuum_vacuum_threshold = 1000
);

create index if not exists kinetis_queue_group_arrivals_queue
  on kinetis_queue_group_arrivals (queue, seq);

insert into kinetis_queue_schema (version, applied_at)
values (3, (extract(epoch from statement_timestamp()) * 1000)::bigint)
on conflict (version) do nothing;
