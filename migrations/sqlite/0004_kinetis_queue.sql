-- Kinetis Queue, schema version 4, SQLite 3.42 or later. Only the inbox needs it, and it changes no existing table.
-- Every statement may be run again: two processes that migrate at once, or a second run, change nothing.

-- Other programs insert a row here to push a job. A worker deletes the row when it stores the job.
-- Those programs may have an older SQLite, so the table uses no recent function.
create table if not exists kinetis_queue_inbox (
  id integer primary key autoincrement,   -- never reused, because workers list ids before they lock them
  name text not null,
  args text,                              -- JSON
  queue text,
  run_at text constraint run_at_must_be_an_iso_8601_time
    check (run_at is null or (run_at like '____-__-__%' and julianday(run_at) is not null)),
  priority integer,
  unique_key text constraint unique_key_must_be_text -- different bytes could be read as the same key
    check (typeof(unique_key) <> 'blob' and instr(unique_key, char(0)) = 0),
  metadata text,                          -- a JSON object of strings
  -- The queue fills in the rest. These times are milliseconds since 1970.
  inserted_at integer not null default (cast(round((julianday('now') - 2440587.5) * 86400000) as integer)),
  grace_from integer not null default 0,  -- when a worker first lacked the code for the row
  retry_at integer not null default 0 check (retry_at >= 0) -- when a postponed row is tried again
);

create index if not exists kinetis_queue_inbox_name
  on kinetis_queue_inbox (name, retry_at, id);

create index if not exists kinetis_queue_inbox_queue
  on kinetis_queue_inbox (queue, grace_from);

-- After an `analyze` of a few rows, SQLite would scan any later backlog. A statement can force an index, but not the rowid.
create unique index if not exists kinetis_queue_inbox_id
  on kinetis_queue_inbox (id);

insert into kinetis_queue_schema (version, applied_at)
values (4, cast(round(unixepoch('subsec') * 1000) as integer))
on conflict (version) do nothing;
