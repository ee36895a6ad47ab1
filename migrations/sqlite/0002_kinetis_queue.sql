-- Kinetis Queue, schema version 2, SQLite 3.42 or later. Only the state store needs it, and it changes no existing table.
-- Every statement may be run again: two processes that migrate at once, or a second run, change nothing.

-- One row for each record, such as a job's status or a schedule. Times are milliseconds since 1970, and null means never.
create table if not exists kinetis_queue_state_records (
  kind text not null,
  name text not null,
  version text not null,                  -- a write must name it
  updated_at integer not null,
  due_at integer,                         -- when a worker must look at the record
  expires_at integer,                     -- from then on, the record counts as absent
  list_group text,                        -- the list that the record is in, if any
  list_position integer,
  value text not null,
  primary key (kind, name)
);

create index if not exists kinetis_queue_state_records_due
  on kinetis_queue_state_records (kind, due_at) where due_at is not null;

create index if not exists kinetis_queue_state_records_expiry
  on kinetis_queue_state_records (expires_at) where expires_at is not null;

create index if not exists kinetis_queue_state_records_list
  on kinetis_queue_state_records (kind, list_group, list_position, name) where list_group is not null;

insert into kinetis_queue_schema (version, applied_at)
values (2, cast(round(unixepoch('subsec') * 1000) as integer))
on conflict (version) do nothing;
