-- Kinetis Queue, schema version 4, MariaDB 10.6 and MySQL 8.0 or later. Only the inbox needs it, and it changes no
-- existing table. Every statement may be run again, and each is atomic: a second run, or two at once, change nothing.

-- Other programs insert a row here to push a job. A worker deletes the row when it stores the job.
-- The table has no check constraint, because one makes `drizzle-kit push` fail on MariaDB.
create table if not exists kinetis_queue_inbox (
  id bigint not null auto_increment primary key,
  name varchar(255) not null,
  args longtext,                          -- JSON
  queue varchar(255),
  run_at timestamp(3) null default null,  -- unlike a datetime, it respects the time zone of the session
  priority integer,
  unique_key longtext,
  metadata longtext,                      -- a JSON object of strings
  -- The queue fills in the rest. The two numbers are milliseconds since 1970.
  inserted_at timestamp(3) not null default current_timestamp(3),
  grace_from bigint not null default 0,   -- when a worker first lacked the code for the row
  retry_at bigint unsigned not null default 0, -- when a postponed row is tried again
  key kinetis_queue_inbox_name (name, retry_at, id),
  key kinetis_queue_inbox_queue (queue, grace_from)
) engine = InnoDB row_format = dynamic character set utf8mb4 collate utf8mb4_bin;

insert into kinetis_queue_schema (version, applied_at)
values (4, timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000)
on duplicate key update version = version;
