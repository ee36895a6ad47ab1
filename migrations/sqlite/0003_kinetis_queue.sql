-- Kinetis Queue, schema version 3, SQLite 3.42 or later. Only limits and groups need it.
-- Every statement may be run again: two processes that migrate at once, or a second run, change nothing.
-- SQLite cannot add a column only if it is missing. The queue therefore adds group_name, group_state and their index to
-- kinetis_queue_jobs by itself, when it migrates or first needs them. The file for PostgreSQL describes them.

-- One row for each group that has ready jobs, a rate or a pause. The row with an empty name stands for the whole queue.
create table if not exists kinetis_queue_groups (
  group_name text not null,
  queue text not null,
  due_at integer not null,                -- from when a reserve looks at the group
  turn integer not null,                  -- orders the groups with the same due_at
  full_at real not null default 0,        -- when the rate allows a whole burst again
  paused_until integer not null default 0,
  held_by text,                           -- the id of the job that holds an ordered group
  last_turn integer not null default 0,   -- for a queue: the highest turn so far
  limits text,                            -- for a queue: the limits that were applied last, as JSON
  primary key (group_name, queue)
);

create index if not exists kinetis_queue_groups_turn
  on kinetis_queue_groups (queue, due_at, turn);

-- A push adds a row for each of its groups. The next reserve removes the row.
create table if not exists kinetis_queue_group_arrivals (
  seq integer primary key,
  queue text not null,
  group_name text not null
);

create index if not exists kinetis_queue_group_arrivals_queue
  on kinetis_queue_group_arrivals (queue, seq);

insert into kinetis_queue_schema (version, applied_at)
values (3, cast(round(unixepoch('subsec') * 1000) as integer))
on conflict (version) do nothing;
