-- Kinetis Queue, schema version 2, MariaDB 10.6 and MySQL 8.0 or later. Only the state store needs it, and it changes no
-- existing table. Every statement may be run again, and each is atomic: a second run, or two at once, change nothing.
-- Names are ASCII. They are stored as bytes, because ascii_bin ignores trailing spaces.

-- One row for each record, such as a job's status or a schedule. Times are milliseconds since 1970, and null means never.
create table if not exists kinetis_queue_state_records (
  kind varbinary(100) not null,
  name varbinary(200) not null,
  version varbinary(32) not null,         -- a write must name it
  updated_at bigint not null,
  due_at bigint,                          -- when a worker must look at the record
  expires_at bigint,                      -- from then on, the record counts as absent
  list_group varbinary(200),              -- the list that the record is in, if any
  list_position bigint,
  value longtext character set utf8mb4 collate utf8mb4_bin not null,
  primary key (kind, name),
  key kinetis_queue_state_records_due (kind, due_at),
  key kinetis_queue_state_records_expiry (expires_at),
  key kinetis_queue_state_records_list (kind, list_group, list_position, name)
) engine = InnoDB;

insert into kinetis_queue_schema (version, applied_at)
values (2, timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)
on duplicate key update version = version;
