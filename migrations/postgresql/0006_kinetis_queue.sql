-- Kinetis Queue, schema version 6, PostgreSQL 13 or later. Every connection needs it. It follows version 3, and the
-- inbox's versions 4 and 5 may come before or after it. Every statement may be run again: a second run changes nothing.
-- Run the file in one transaction (psql -1): the lock makes processes that migrate at once take turns.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

-- One row for each tracked job that has succeeded without a status record. Times are milliseconds since 1970.
create table if not exists kinetis_queue_outcomes (
  finished_at bigint not null,            -- by the worker's clock
  expires_at bigint not null,             -- by the database's clock. From then on, the row counts as absent
  id uuid primary key,
  queue text collate "C" not null,
  value text not null
) with (
  -- Every trim leaves dead rows at the front of the index that the next trim reads.
  autovacuum_vacuum_scale_factor = 0.05,
  autovacuum_vacuum_threshold = 1000
);

create index if not exists kinetis_queue_outcomes_order
  on kinetis_queue_outcomes (queue, finished_at, id);

-- The worker and the start time of a tracked job's first delivery. Adding the column does not rewrite the table.
alter table kinetis_queue_jobs
  add column if not exists claim text;

insert into kinetis_queue_schema (version, applied_at)
values (6, (extract(epoch from statement_timestamp()) * 1000)::bigint)
on conflict (version) do nothing;
