-- Kinetis Queue, schema version 3, MariaDB 10.6 and MySQL 8.0 or later. Only limits and groups need it.
-- The file may be run again: a second run changes nothing. Run its statements on one connection, because MySQL needs a
-- variable to skip `alter table`. Jobs can be pushed and reserved while the index is built.

-- Both columns are null for a job without a group. A grouped job always has state 2 and a due_at far in the future, so
-- that version 0.1.0 leaves it alone. Its real time is due_at modulo 2e15. group_name is percent-encoded, and group_state
-- is 0 (ready), 1 (delayed) or 2 (reserved).
set @kinetis_change = if(
  exists (select 1 from kinetis_queue_schema where version = 3),
  'do 0',
  'alter table kinetis_queue_jobs
    add column /*M! if not exists */ group_name varchar(1152) character set ascii collate ascii_bin,
    add column /*M! if not exists */ group_state tinyint,
    add key /*M! if not exists */ kinetis_queue_jobs_group (group_state, queue, group_name, `rank` desc, seq)'
);

prepare kinetis_change from @kinetis_change;

execute kinetis_change;

deallocate prepare kinetis_change;

-- One row for each group that has ready jobs, a rate or a pause. The row with an empty name stands for the whole queue.
create table if not exists kinetis_queue_groups (
  group_name varchar(1152) character set ascii collate ascii_bin not null,
  queue varchar(80) character set ascii collate ascii_bin not null,
  due_at bigint not null,                 -- from when a reserve looks at the group
  turn bigint not null,                   -- orders the groups with the same due_at
  full_at double not null default 0,      -- when the rate allows a whole burst again
  paused_until bigint not null default 0,
  held_by varchar(64) character set ascii collate ascii_bin, -- the id of the job that holds an ordered group
  last_turn bigint not null default 0,    -- for a queue: the highest turn so far
  limits text character set ascii,        -- for a queue: the limits that were applied last, as JSON
  primary key (group_name, queue),
  key kinetis_queue_groups_turn (queue, due_at, turn)
) engine = InnoDB;

-- A push adds a row for each of its groups, so that it never locks a group. The next reserve removes the row.
create table if not exists kinetis_queue_group_arrivals (
  seq bigint not null auto_increment primary key,
  queue varchar(80) character set ascii collate ascii_bin not null,
  group_name varchar(1152) character set ascii collate ascii_bin not null,
  key kinetis_queue_group_arrivals_queue (queue, seq)
) engine = InnoDB;

insert into kinetis_queue_schema (version, applied_at)
values (3, timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)
on duplicate key update version = version;
