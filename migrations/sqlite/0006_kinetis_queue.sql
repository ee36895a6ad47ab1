-- Kinetis Queue, schema version 6, SQLite 3.42 or later. Every connection needs it. It follows version 3, and the inbox's
-- versions 4 and 5 may come before or after it.
-- Every statement may be run again: two processes that migrate at once, or a second run, change nothing.
-- SQLite cannot add a column only if it is missing. The queue therefore adds claim to kinetis_queue_jobs by itself, when
-- it migrates or first uses the file. The file for PostgreSQL describes the column.

-- One row for each tracked job that has succeeded without a status record. Times are milliseconds since 1970.
create table if not exists kinetis_queue_outcomes (
  finished_at integer not null,           -- by the worker's clock
  expires_at integer not null,            -- by the database's clock. From then on, the row counts as absent
  id text primary key,
  queue text not null,
  value text not null
) without rowid;

create index if not exists kinetis_queue_outcomes_order
  on kinetis_queue_outcomes (queue, finished_at);

insert into kinetis_queue_schema (version, applied_at)
values (6, cast(round(unixepoch('subsec') * 1000) as integer))
on conflict (version) do nothing;
