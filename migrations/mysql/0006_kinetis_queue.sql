-- Kinetis Queue, schema version 6, MariaDB 10.6 and MySQL 8.0 or later. Every connection needs it. It follows version 3,
-- and the inbox's versions 4 and 5 may come before or after it. The file may be run again: a second run changes nothing.
-- Run its statements on one connection, because MySQL needs a variable to skip `alter table`.

-- One row for each tracked job that has succeeded without a status record. Times are milliseconds since 1970.
create table if not exists kinetis_queue_outcomes (
  finished_at bigint not null,            -- by the worker's clock
  expires_at bigint not null,             -- by the database's clock. From then on, the row counts as absent
  id char(32) character set ascii collate ascii_bin not null primary key,
  queue varchar(80) character set ascii collate ascii_bin not null,
  value longtext character set utf8mb4 collate utf8mb4_bin not null,
  key kinetis_queue_outcomes_order (queue, finished_at)
) engine = InnoDB;

-- The claim is the worker and the start time of a tracked job's first delivery. The condition holds if the table has the
-- column. The table's name may begin with that of its database.
set @kinetis_change = if(
  exists (
    select 1 from information_schema.columns
    where column_name = 'claim' and table_name = substring_index('kinetis_queue_jobs', '.', -1)
      and table_schema = if(
        instr('kinetis_queue_jobs', '.'), replace(substring_index('kinetis_queue_jobs', '.', 1), '`', ''), database()
      )
  ),
  'do 0',
  'alter table kinetis_queue_jobs
    add column /*M! if not exists */ claim text character set utf8mb4 collate utf8mb4_bin'
);

prepare kinetis_change from @kinetis_change;

execute kinetis_change;

deallocate prepare kinetis_change;

insert into kinetis_queue_schema (version, applied_at)
values (6, timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)
on duplicate key update version = version;
