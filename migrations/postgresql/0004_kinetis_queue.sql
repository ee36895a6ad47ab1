-- Kinetis Queue, schema version 4, PostgreSQL 13 or later. Only the inbox needs it, and it changes no existing table.
-- Every statement may be run again: a second run changes nothing. Run the file in one transaction (psql -1): the lock
-- makes processes that migrate at once take turns.

select pg_advisory_xact_lock(hashtext('kinetis_queue_schema'));

-- Other programs insert a row here to push a job. A worker deletes the row when it stores the job.
create table if not exists kinetis_queue_inbox (
  id bigint generated always as identity primary key,
  name varchar(255) collate "C" not null,
  args text,                              -- JSON
  queue varchar(255) collate "C",
  run_at timestamptz check (isfinite(run_at)),
  priority integer,
  unique_key text,
  metadata text,                          -- a JSON object of strings
  -- The queue fills in the rest. These times are milliseconds since 1970.
  inserted_at bigint not null default (extract(epoch from statement_timestamp()) * 1000)::bigint,
  grace_from bigint not null default 0,   -- when a worker first lacked the code for the row
  retry_at bigint not null default 0 check (retry_at >= 0) -- when a postponed row is tried again
) with (
  autovacuum_vacuum_scale_factor = 0.01,
  autovacuum_vacuum_threshold = 1000
);

-- Every row meets the condition. It keeps a planner that expects an empty table from reading this whole index to find an id.
create index if not exists kinetis_queue_inbox_name
  on kinetis_queue_inbox (name, retry_at, id) where retry_at >= 0;

create index if not exists kinetis_queue_inbox_queue
  on kinetis_queue_inbox (queue, grace_from);

-- The trigger wakes an idle worker at the commit. A full notification queue would fail that commit, so it then sends nothing.
-- Many tools split a script at semicolons, whatever quotes they are in, so those of the block are written as \x3b.
do E'begin
  if not exists (select from pg_trigger where tgrelid = to_regclass($$kinetis_queue_inbox$$) and tgname = $$notify_workers$$) then
    create or replace function kinetis_queue_inbox() returns trigger language plpgsql set search_path = pg_catalog as $body$
    begin
      perform pg_notify($$kinetis_queue_work$$, $$:inbox$$) where pg_notification_queue_usage() < 0.9\x3b
      return null\x3b
    end $body$\x3b
    create trigger notify_workers after insert on kinetis_queue_inbox
      for each statement execute function kinetis_queue_inbox()\x3b
  end if\x3b
end';

insert into kinetis_queue_schema (version, applied_at)
values (4, (extract(epoch from statement_timestamp()) * 1000)::bigint)
on conflict (version) do nothing;
