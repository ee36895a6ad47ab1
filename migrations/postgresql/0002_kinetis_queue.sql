-- Kinetis Queue, schema version 2, PostgreSQL 13 or later. Only the state store needs it, and it changes no existing table.
-- Every statement may be run again: a second run changes nothing. Run the file in one transaction (psql -1): the lock
-- makes processes that migrate at once take turns.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

-- One row for each record, such as a job's status or a schedule. Times are milliseconds since 1970, and null means never.
create table if not exists kinetis_queue_state_records (
  kind text collate "C" not null,
  name text collate "C" not null,
  version text collate "C" not null,      -- a write must name it
  updated_at bigint not null,
  due_at bigint,                          -- when a worker must look at the record
  expires_at bigint,                      -- from then on, the record counts as absent
  list_group text collate "C",            -- the list that the record is in, if any
  list_position bigint,
  value text not null,
  primary key (kind, name)
) with (
  -- Every write leaves a dead row, often at the end of an index that the next poll reads.
  autovacuum_vacuum_scale_factor = 0.05,
  autovacuum_vacuum_threshold = 1000
);

create index if not exists kinetis_queue_state_records_due
  on kinetis_queue_state_records (kind, due_at) where due_at is not null;

create index if not exists kinetis_queue_state_records_expiry
  on kinetis_queue_state_records (expires_at) where expires_at is not null;

create index if not exists kinetis_queue_state_records_list
  on kinetis_queue_state_records (kind, list_group, list_position, name) where list_group is not null;

insert into kinetis_queue_schema (version, applied_at)
values (2, (extract(epoch from statement_timestamp()) * 1000)::bigint)
on conflict (version) do nothing;
